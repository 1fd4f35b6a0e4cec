name: shop
services:
  proxy:
    image: example.test/nginx:1
    restart: unless-stopped
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]
  web:
    image: example.test/busybox:1
    command: [sh, -c, "trap exit TERM; httpd -f -v -p 8000 -h /www & wait $$!"]
    environment: {VERSION: v1}
    volumes: ["./www:/www:ro"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: test ! -e /tmp/unhealthy && wget -q -O /dev/null http://127.0.0.1:8000/cgi-bin/status
      interval: 1s
  migrate:
    image: example.test/redis:1
    command: [redis-cli, -h, redis, incr, migrations]
    depends_on:
      redis: {condition: service_healthy}
  redis:
    image: example.test/redis:1
    restart: always
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 1s
volumes:
  data:
