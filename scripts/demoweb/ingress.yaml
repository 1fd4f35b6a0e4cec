# make demo-full applies this on top of compose.yaml. It puts two replicas of the
# web service behind the node's proxy.
services:
  web:
    ports: !reset []
    deploy: {replicas: 2}
    environment:
      APP: hello v${DEMO_VERSION:-1}
    x-beckon:
      routes:
        - {host: hello.localhost, port: 8080, tls: none}
        - {host: secure.hello.localhost, port: 8080, tls: internal}
