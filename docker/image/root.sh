#!/bin/sh
# Lays out the file system of the image: root.sh DIRECTORY. It runs in the base image, and takes from it the packages
# that the image needs, without documentation, translations and character sets.
set -eu
root=$1
here=$(dirname "$0")
packages="base-files bash busybox ca-certificates libbsd0 libc6 libgcc-s1 libmd0 libssl3 libstdc++6 libtinfo6 netcat-openbsd openssl"

for package in $packages; do
  dpkg-query -s "$package" > /dev/null 2>&1 && continue
  apt-get update
  # shellcheck disable=SC2086
  apt-get install -y --no-install-recommends $packages
  break
done

mkdir -p "$root/var/lib/dpkg/status.d"
for dir in bin sbin lib lib64; do
  install -d "$root/usr/$dir"
  ln -s "usr/$dir" "$root/$dir"
done
for package in $packages; do
  dpkg -L "$package" | while read -r path; do
    case $path in
      /usr/share/ca-certificates* | /usr/share/doc/*/copyright) ;;
      /usr/share/* | */gconv* | */audit* | /usr/lib/*/perl* | /var/* | /usr/include*) continue ;;
    esac
    [ -d "$path" ] || echo "${path#/}"
  done | tar -C / -c -T - | tar -C "$root" -x
  # Scanners look here for what an image is made of.
  dpkg-query -s "$package" > "$root/var/lib/dpkg/status.d/$package"
done
# The certificates themselves are made when their package is set up.
cp -a /etc/ssl/certs "$root/etc/ssl/"
# BusyBox stands in for the tools that no package of the list has.
chroot "$root" /bin/busybox --install -s /usr/bin 2> /dev/null || :
ln -sf nc.openbsd "$root/usr/bin/nc"
ln -sf bash "$root/usr/bin/sh"

# Kafka's tools: `millrace` knows them by their names.
for tool in acls broker-api-versions cluster configs console-consumer console-producer consumer-groups metadata-quorum topics; do
  ln -s /usr/local/bin/millrace "$root/usr/bin/kafka-$tool"
done
install -m 755 "$here"/bin/* "$root/usr/bin/"
# Confluent's images have them without a suffix, the others with one.
install -d "$root/opt/kafka/bin" "$root/opt/bitnami/kafka" "$root/opt/bitnami/scripts/kafka"
for path in "$root"/usr/bin/kafka-*; do
  tool=${path##*/}
  ln -s "$tool" "$path.sh"
  ln -s "/usr/bin/$tool" "$root/opt/kafka/bin/$tool.sh"
done
ln -s /opt/kafka/bin "$root/opt/bitnami/kafka/bin"

# The entry points of other images. Start scripts edit Confluent's, so the container's user owns them.
confluent=$root/etc/confluent/docker
install -d -o 1000 -g 0 -m 775 "$confluent"
install -o 1000 -g 0 -m 775 "$here/confluent/run" "$confluent/"
for step in bash-config configure ensure; do
  echo '#!/bin/bash' | install -o 1000 -g 0 -m 775 /dev/stdin "$confluent/$step"
done
for path in etc/confluent/docker/launch opt/bitnami/scripts/kafka/run.sh run.sh usr/bin/start-kafka.sh; do
  ln -s /etc/kafka/docker/run "$root/$path"
done
for path in opt/bitnami/scripts/kafka/entrypoint.sh entrypoint.sh; do
  printf '#!/bin/bash\nexec "$@"\n' | install -m 755 /dev/stdin "$root/$path"
done

# The user of apache/kafka, whose volumes belong to it. Its folders are open to group 0, as OpenShift wants them.
echo 'root:x:0:0:root:/root:/bin/sh
appuser:x:1000:1000::/home/appuser:/bin/bash' > "$root/etc/passwd"
echo 'root:x:0:
appuser:x:1000:' > "$root/etc/group"
# Without it DNS is asked for localhost.
echo 'hosts: files dns' > "$root/etc/nsswitch.conf"
install -d -m 1777 "$root/tmp"
for dir in home/appuser var/lib/kafka var/lib/kafka/data etc/kafka/secrets mnt/shared/config opt/kafka/config \
  bitnami bitnami/kafka bitnami/kafka/data opt/bitnami/kafka/config kafka \
  tmp/kafka-logs tmp/kraft-combined-logs; do
  install -d -o 1000 -g 0 -m 775 "$root/$dir"
done
install -d "$root/proc" "$root/sys" "$root/dev" "$root/run"
