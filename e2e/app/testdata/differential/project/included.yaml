services:
  base:
    image: example.test/busybox:${TAG}
    restart: unless-stopped
