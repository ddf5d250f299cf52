# A trial on one machine: three peers at two sites, Prometheus and Grafana. Nothing asks for a login, so all ports are on loopback.
x-peer: &peer
  image: localhost/godwit
  entrypoint: [tini, --, sh, /trial]
  environment:
    GODWIT_DRIVER: tcg
    GODWIT_HTTP_LISTEN: 0.0.0.0:4780
    GODWIT_HTTP_TOKENS: 'off'
  # The peer uses nftables to keep its guests from the loopback of its container.
  cap_add: [NET_ADMIN]
  restart: unless-stopped

services:
  quay:
    <<: *peer
    hostname: quay
    command: [harbour]
    networks: { trial: { ipv4_address: 172.29.47.11 } }
    volumes:
      - ./trial:/trial:ro
      - tokens:/tokens
      - quay-config:/etc/godwit
      - quay-data:/var/lib/godwit
      - quay-marks:/var/lib/godwit-marks
    ports: ['127.0.0.1:4780:4780']
  heron:
    <<: *peer
    hostname: heron
    command: [harbour]
    networks: { trial: { ipv4_address: 172.29.47.12 } }
    volumes:
      - ./trial:/trial:ro
      - tokens:/tokens
      - heron-config:/etc/godwit
      - heron-data:/var/lib/godwit
      - heron-marks:/var/lib/godwit-marks
  mast:
    <<: *peer
    hostname: mast
    command: [hill]
    networks: { trial: { ipv4_address: 172.29.47.13 } }
    volumes:
      - ./trial:/trial:ro
      - tokens:/tokens
      - mast-config:/etc/godwit
      - mast-data:/var/lib/godwit
      - mast-marks:/var/lib/godwit-marks
  prometheus:
    image: prom/prometheus
    networks: { trial: { ipv4_address: 172.29.47.20 } }
    volumes: ['./prometheus.yml:/etc/prometheus/prometheus.yml:ro']
  grafana:
    image: grafana/grafana
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
    networks: { trial: { ipv4_address: 172.29.47.21 } }
    ports: ['127.0.0.1:3000:3000']
    volumes:
      - ./grafana-source.yaml:/etc/grafana/provisioning/datasources/godwit.yaml:ro
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/godwit.yaml:ro
      - ../../reference/grafana.json:/dashboards/godwit.json:ro

# Peers remember each other's addresses, so those stay when containers are made again.
networks:
  trial:
    ipam: { config: [{ subnet: 172.29.47.0/24 }] }

volumes:
  tokens:
  quay-config:
  quay-data:
  quay-marks:
  heron-config:
  heron-data:
  heron-marks:
  mast-config:
  mast-data:
  mast-marks:
