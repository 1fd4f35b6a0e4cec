name: diff
services:
  web:
    image: example.test/busybox:1
    command: httpd -f
    ports:
      - "8080:80"
      - "127.0.0.1:8081:80"
      - "5353:53/udp"
      - "9000-9001:7000-7001"
      - {target: 443, published: "8443", protocol: tcp}
    expose: ["3000", "3001/udp"]
    dns: [192.0.2.1]
    dns_search: [example.test]
    dns_opt: [use-vc]
    extra_hosts: ["a.test:192.0.2.7", "host.docker.internal:host-gateway"]
    sysctls: {net.core.somaxconn: 1024}
    ipc: shareable
    networks:
      front: {aliases: [www], priority: 10, mac_address: "02:42:00:00:00:07"}
      back: {ipv4_address: 10.99.0.10}
  sidecar:
    image: example.test/busybox:1
    network_mode: service:web
    pid: service:web
    ipc: service:web
  offline:
    image: example.test/busybox:1
    network_mode: none
networks:
  front:
    attachable: true
    labels: {zone: public}
    driver_opts: {com.docker.network.driver.mtu: "1400"}
  back:
    name: backend
    internal: true
    ipam:
      config:
        - {subnet: 10.99.0.0/24, gateway: 10.99.0.254, ip_range: 10.99.0.0/25, aux_addresses: {router: 10.99.0.5}}
