# shellcheck shell=bash
# `make run` on the committed tree, in a Debian 12 container that has only Rust and make.
: "${project:?}" "${work:?}"

in_bare() { docker exec -u "$1" -w /work/millrace "$project-bare" "${@:2}"; }

# The host's network and CAs give the container the same access to package registries.
bare_container() {
  local bundle=/etc/ssl/certs/ca-certificates.crt
  bash docker/base.sh "$project-bare" make
  git clone -q . "$work/millrace"
  run_one bare --init --network host -v "$(rustc --print sysroot):/opt/rust:ro" \
    -v /usr/local/share/ca-certificates:/usr/local/share/ca-certificates:ro -e "SSL_CERT_FILE=$bundle" -e "PIP_CERT=$bundle" \
    -e PATH=/opt/rust/bin:/usr/bin:/bin -e CARGO_HOME=/work/cargo -e MILLRACE_CACHE=/work/cache -w /work \
    "$project-bare" sleep infinity
  docker cp "$work/millrace" "$project-bare:/work/"
  in_bare root /usr/sbin/useradd -m dev
}

prints_the_install_command() {
  not in_bare dev make run > "$work/refused" 2>&1
  grep 'apt-get install .*g++ libclang-dev' "$work/refused"
  not in_bare dev test -e target
}

# round_trip USER TOPIC: kcat writes dpkg's log to the broker that `make run` starts, and reads it back.
round_trip() {
  local begin=$SECONDS
  # shellcheck disable=SC2016
  in_bare "$1" setsid -w sh -c 'echo $$ > /work/make.pid; exec make run' > "$work/run.log" 2>&1 &
  trap 'tail "$work/run.log"; in_bare root bash -c "kill -- -\$(< /work/make.pid)"; wait' EXIT
  wait_for 3600 sh -c "grep 'ready: localhost:9092' '$work/run.log' || ! kill -0 $!"
  grep 'ready: localhost:9092' "$work/run.log"
  docker cp "$project-bare:/var/log/dpkg.log" "$work/dpkg.log"
  test -s "$work/dpkg.log"
  kcat -b localhost:9092 -P -t "$2" -p 0 < "$work/dpkg.log"
  echo "make run to the first record ($2): $((SECONDS - begin)) s" >> "$work/durations"
  timeout 60 kcat -b localhost:9092 -C -t "$2" -p 0 -e -q | cmp - "$work/dpkg.log"
}

only_build_packages() {
  local program
  for program in java mvn node go prometheus; do not in_bare root sh -c "command -v $program"; done
  in_bare root ldd target/release/millrace-broker > "$work/libraries"
  not grep -vE 'linux-vdso|ld-linux|lib(c|m|gcc_s|stdc\+\+)\.so' "$work/libraries"
}

as_ordinary_user() {
  in_bare root chown -R dev /work
  round_trip dev user
}

with_sudo() {
  in_bare root env PATH=/usr/sbin:/usr/bin apt-get install -qq -y sudo g++-
  in_bare root sh -c 'echo "dev ALL=NOPASSWD: ALL" > /etc/sudoers.d/dev'
  round_trip dev sudo
  grep 'Installing g++' "$work/run.log"
}

newcomer_tests() {
  check docker.newcomer.container bare_container
  check docker.newcomer.install_command prints_the_install_command
  check docker.newcomer.root round_trip root root
  check docker.newcomer.only_build_packages only_build_packages
  check docker.newcomer.user as_ordinary_user
  check docker.newcomer.sudo with_sudo
  cat "$work/durations"
}
