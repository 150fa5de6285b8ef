package ottla.junit;

import static java.nio.file.LinkOption.NOFOLLOW_LINKS;
import static java.nio.file.StandardCopyOption.ATOMIC_MOVE;
import static java.nio.file.StandardCopyOption.REPLACE_EXISTING;
import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.WRITE;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.JarURLConnection;
import java.net.URL;
import java.nio.channels.FileChannel;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Set;
import java.util.jar.JarEntry;
import java.util.zip.CRC32;
import java.util.zip.CheckedInputStream;

/** Unpacks each build of the binary once, into a temporary directory that all JVMs of the user share. */
final class Unpacker {
    private static final Set<PosixFilePermission> PRIVATE = PosixFilePermissions.fromString("rwx------");
    /** A JVM cannot lock a file twice. A string literal is the same object in all class loaders. */
    private static final Object JVM_LOCK = "ottla.junit.Unpacker";

    private Unpacker() {}

    static Path unpack(URL packed) throws IOException {
        Path binary = privateDirectory().resolve(nameOf(packed));
        synchronized (JVM_LOCK) {
            try (FileChannel lock = FileChannel.open(binary.resolveSibling("lock"), CREATE, WRITE)) {
                lock.lock();
                if (!isIntact(binary)) {
                    write(packed, binary);
                }
            }
        }
        return binary;
    }

    private static void write(URL packed, Path binary) throws IOException {
        // The name is fixed, so that the next JVM overwrites what a killed one has left.
        Path partial = binary.resolveSibling("partial");
        try (InputStream content = packed.openStream()) {
            Files.copy(content, partial, REPLACE_EXISTING);
        }
        Files.setPosixFilePermissions(partial, PosixFilePermissions.fromString("r-x------"));
        Files.move(partial, binary, ATOMIC_MOVE);
    }

    private static boolean isIntact(Path binary) throws IOException {
        return Files.isExecutable(binary) && Files.isReadable(binary)
                && binary.endsWith(nameOf(binary.toUri().toURL()));
    }

    /**
     * Names a binary after its size and checksum. A jar lists both, so they are known without decompressing it. The
     * checksum only has to detect other builds and damage, because no other user can write to the directory.
     */
    private static String nameOf(URL binary) throws IOException {
        if (binary.openConnection() instanceof JarURLConnection jar) {
            JarEntry entry = jar.getJarEntry();
            return name(entry.getSize(), entry.getCrc());
        }
        try (CheckedInputStream content = new CheckedInputStream(binary.openStream(), new CRC32())) {
            return name(content.transferTo(OutputStream.nullOutputStream()), content.getChecksum().getValue());
        }
    }

    private static String name(long size, long checksum) {
        return "ottla-" + size + "-" + Long.toHexString(checksum);
    }

    /** Returns a directory that only this user can access. Anyone may have taken a name, so the next one is tried. */
    private static Path privateDirectory() throws IOException {
        // Java has no API for the user id, and a user in a container may have no name.
        Path probe = Files.createTempFile("ottla-", ".owner").toAbsolutePath();
        Object user = Files.getAttribute(probe, "unix:uid");
        Files.delete(probe);
        for (int number = 0; ; number++) {
            Path directory = probe.resolveSibling("ottla-junit-" + user + "-" + number);
            try {
                return Files.createDirectory(directory, PosixFilePermissions.asFileAttribute(PRIVATE));
            } catch (FileAlreadyExistsException taken) {
                if (isPrivate(directory, user)) {
                    return directory;
                }
            }
        }
    }

    private static boolean isPrivate(Path directory, Object user) throws IOException {
        // The owner comes first: other users can replace their own entries between two checks, but not this user's.
        if (!Files.getAttribute(directory, "unix:uid", NOFOLLOW_LINKS).equals(user)) {
            return false;
        }
        PosixFileAttributes attributes = Files.readAttributes(directory, PosixFileAttributes.class, NOFOLLOW_LINKS);
        return attributes.isDirectory() && attributes.permissions().equals(PRIVATE);
    }
}
