# The app that make demo deploys: a web page, and a service that counts its
# visits in a volume.
name: hello
services:
  web:
    image: ${DEMO_IMAGE:-beckon-demo}
    pull_policy: never
    restart: unless-stopped
    ports: ["127.0.0.1::8080"] # an automatic port, which stays the same across deploys
    environment:
      APP: hello
      NODE: web-1
      COUNTER_URL: http://counter:8080/visits
    depends_on:
      counter: {condition: service_healthy}
  counter:
    image: ${DEMO_IMAGE:-beckon-demo}
    pull_policy: never
    restart: unless-stopped
    environment:
      COUNTER_FILE: /data/visits
    volumes: ["data:/data"]
    x-beckon:
      readiness: {port: 8080}
volumes:
  data:
