name: diff
services:
  db:
    image: example.test/busybox:1
    volumes:
      - named:/a
      - named:/b:ro
      - {type: volume, source: named-memory, target: /c, volume: {nocopy: true}}
      - /anonymous
      - ./data:/data
      - ./file.txt:/file.txt:ro
      - /etc/passwd:/host/passwd:ro
      - {type: bind, source: /usr, target: /host/usr, read_only: true, bind: {propagation: private}}
      - {type: tmpfs, target: /cache, tmpfs: {size: 1048576, mode: 448}}
    tmpfs: [/run, "/scratch:size=1m"]
    shm_size: 128m
    configs: [settings, {source: settings, target: /etc/settings}]
    secrets: [token, {source: token, target: renamed}]
volumes:
  named: {labels: {backup: daily}}
  named-memory: {name: named-explicitly, driver: local, driver_opts: {type: tmpfs, device: tmpfs}}
configs:
  settings: {file: file.txt}
secrets:
  token: {file: file.txt}
