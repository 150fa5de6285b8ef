#!/busybox sh
# The first process of the emulated machine. Runs /shared/command on the files of the host, which stay unchanged.
/busybox mkdir -p /bin /proc /below /above /root
/busybox --install -s /bin
export PATH=/bin:/usr/bin:/sbin:/usr/sbin
mount -t proc none /proc
for module in /modules/*; do insmod $module; done
ip link set lo up
hostname localhost
mount -t 9p -o trans=virtio,version=9p2000.L,msize=262144,cache=loose,ro files /below
mount -t tmpfs none /above
mkdir /above/files /above/work
mount -t overlay -o lowerdir=/below,upperdir=/above/files,workdir=/above/work none /root
mount -t proc none /root/proc
mount -t sysfs none /root/sys
mount -t devtmpfs none /root/dev
mkdir -p /root/dev/shm /root/dev/pts /root/shared
ln -s /proc/self/fd /root/dev/fd
mount -t devpts none /root/dev/pts
for folder in tmp run dev/shm; do mount -t tmpfs none /root/$folder; done
mount -t 9p -o trans=virtio,version=9p2000.L shared /root/shared
chroot /root /bin/bash /shared/command > /root/shared/output 2>&1 < /root/dev/null
echo $? > /root/shared/status
cat /proc/net/tls_stat > /root/shared/tls_stat
poweroff -f
