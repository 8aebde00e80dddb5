# Adds Grafana to docker-compose.yml, at http://127.0.0.1:3000. Paths are relative to the first file:
#
#   docker compose -f deploy/docker-compose.yml -f deploy/grafana/compose.yml up --detach
services:
  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    networks: [cluster]
    environment:  # A web page must not reach Grafana, and its first password, by a name of its own.
      GF_SERVER_DOMAIN: 127.0.0.1
      GF_SERVER_ENFORCE_DOMAIN: "true"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/etc/grafana/quorate:ro
    ports: ["127.0.0.1:3000:3000"]
