package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** Sockets of a process, as reported by the operating system. */
class Sockets {
    private static final String ESTABLISHED = "01";
    private static final String LISTENS = "0A";

    private record Socket(int port, String peer, String state, String inode) { }

    private Sockets() { }

    /** All TCP sockets that a process has open. */
    private static List<Socket> of(long process) {
        Set<String> own = new HashSet<>();
        try (DirectoryStream<Path> files = Files.newDirectoryStream(Path.of("/proc", Long.toString(process), "fd"))) {
            for (Path file : files) {
                try {
                    own.add(Files.readSymbolicLink(file).toString());
                } catch (NoSuchFileException closed) {
                    // The other sockets still count.
                }
            }
            return among(own);
        } catch (IOException gone) {
            return List.of();
        }
    }

    private static List<Socket> among(Set<String> inodes) throws IOException {
        // After the header, each line has: number, local address and port, remote address and port, state, and six other fields.
        return Files.readAllLines(Path.of("/proc/net/tcp")).stream().skip(1).map(line -> line.trim().split("[\\s:]+"))
            .map(fields -> new Socket(Integer.parseInt(fields[2], 16), fields[3], fields[5], "socket:[" + fields[13] + "]"))
            .filter(socket -> inodes.contains(socket.inode)).toList();
    }

    /** Number of accepted connections from an address. */
    static int connections(long process, InetAddress from) {
        byte[] bytes = from.getAddress();
        String address = String.format("%02X%02X%02X%02X", bytes[3], bytes[2], bytes[1], bytes[0]);
        List<Socket> sockets = of(process);
        List<Integer> listening = sockets.stream().filter(socket -> socket.state.equals(LISTENS)).map(Socket::port).toList();
        return (int) sockets.stream().filter(socket -> socket.state.equals(ESTABLISHED) && socket.peer.equals(address) && listening.contains(socket.port)).count();
    }

    /** The port that the process listens on besides the known ones. */
    static int another(long process, Set<Integer> known) {
        return of(process).stream().filter(socket -> socket.state.equals(LISTENS)).mapToInt(Socket::port).filter(port -> !known.contains(port)).findFirst().orElse(0);
    }
}
