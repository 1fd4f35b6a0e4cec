name: diff
services:
  namespaces:
    image: example.test/busybox:1
    network_mode: host
    pid: host
    ipc: host
    uts: host
    cgroup: host
    userns_mode: host
  devices:
    image: example.test/busybox:1
    network_mode: bridge
    runtime: runc
    cap_add: [NET_ADMIN]
    security_opt: ["seccomp=unconfined"]
    devices: ["/dev/null:/dev/sink:rw", /dev/zero]
    device_cgroup_rules: ["c 1:3 mr"]
  privileged:
    image: example.test/busybox:1
    privileged: true
