name: diff
services:
  direct:
    image: example.test/busybox:1
    cpus: 0.5
    cpu_shares: 512
    cpuset: "0"
    mem_limit: 64m
    mem_reservation: 32m
    memswap_limit: 96m
    pids_limit: 100
    oom_score_adj: 500
    ulimits: {core: 0, nofile: {soft: 512, hard: 1024}}
  deploy:
    image: example.test/busybox:1
    deploy:
      replicas: 2
      restart_policy: {condition: on-failure, max_attempts: 2}
      resources:
        limits: {cpus: "0.25", memory: 32M, pids: 50}
        reservations: {memory: 16M}
