name: diff
include: [included.yaml]
services:
  web:
    extends: {file: included.yaml, service: base}
    env_file: [web.env, {path: absent.env, required: false}]
    environment: [A=inline, INHERITED, "FALLBACK=${UNSET:-default}", "PROJECT=${COMPOSE_PROJECT_NAME}"]
    profiles: [active]
  debug:
    image: example.test/absent:1
    profiles: [inactive]
