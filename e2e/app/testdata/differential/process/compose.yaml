name: diff
services:
  defaults:
    image: example.test/busybox:1
  settings:
    image: example.test/busybox:1
    pull_policy: never
    container_name: fixed-name
    hostname: box
    domainname: example.test
    entrypoint: sh -c
    command: ["sleep 1000; echo $$HOME"]
    environment: {A: "1", EMPTY: "", dotted.name: " padded "}
    user: "1000:1000"
    group_add: ["2000"]
    working_dir: /tmp
    labels: {team: web}
    init: true
    read_only: true
    tty: true
    stdin_open: true
    restart: always
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    cap_drop: [ALL]
    cap_add: [CHOWN]
    security_opt: ["no-new-privileges:true"]
    logging: {driver: local, options: {max-size: 1m}}
    healthcheck:
      {test: "true", interval: 1s, timeout: 5s, retries: 5, start_period: 10s, start_interval: 500ms}
  entrypoint-only:
    image: example.test/busybox:1
    entrypoint: [sleep, "1000"]
    restart: on-failure:3
    healthcheck: {disable: true}
    depends_on:
      settings: {condition: service_healthy}
      job: {condition: service_completed_successfully}
  job:
    image: example.test/busybox:1
    entrypoint: []
    command: echo "two words"
    restart: "no"
