# A coordinator, PostgreSQL with capture, its agent, and samples/two-services.
# It is for trying Treaty on your own machine; see docs/operate/containers.md.
name: treaty

x-confined: &confined
  pull_policy: never # `make image` builds them
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-service: &service
  <<: *confined
  image: treaty-sample:0.10.0
  volumes: ["credentials:/credentials:ro"]
  depends_on:
    treatyd: {condition: service_healthy}
    capture-a: {condition: service_completed_successfully}
    capture-b: {condition: service_completed_successfully}

# Installs capture for the roles of banks.sql. A second run changes nothing.
x-capture: &capture
  <<: *confined
  image: treaty:0.10.0
  depends_on:
    postgres: {condition: service_healthy}

services:
  credentials:
    <<: *confined
    image: treaty-sample:0.10.0
    command: [sample-credentials]
    volumes: ["credentials:/credentials"]

  treatyd:
    <<: *confined
    image: treaty:0.10.0
    environment:
      TREATY_COORDINATOR: treatyd:7090
      TREATY_ADMIN_PASSWORD_FILE: /credentials/admin-password
      TREATY_CREDENTIALS_DIR: /credentials
      TREATY_HTTP_LISTEN: 0.0.0.0:7091
      TREATY_HTTP_BEHIND_PROXY: "yes" # the port is published on loopback only
    ports: ["127.0.0.1:7091:7091"]
    volumes: ["store:/var/lib/treaty", "credentials:/credentials:ro"]
    healthcheck:
      test: [CMD, treaty, ping]
      interval: 2s
      start_period: 30s
    depends_on:
      credentials: {condition: service_completed_successfully}

  postgres:
    image: postgres:15
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust # its port is not published
    volumes: ["banks:/var/lib/postgresql/data", "./banks.sql:/docker-entrypoint-initdb.d/banks.sql:ro"]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      start_period: 60s

  capture-a:
    <<: *capture
    entrypoint: [treaty, at, install, "postgresql://postgres@postgres/bank_a", --service-role, bank, --grant, agent]

  capture-b:
    <<: *capture
    entrypoint: [treaty, at, install, "postgresql://postgres@postgres/bank_b", --service-role, bank, --grant, agent]

  agent: # runs phase two in both databases
    <<: *service
    image: treaty:0.10.0
    entrypoint: [treaty, agent, run]
    environment:
      TREATY_PROXY_DATABASE: postgresql://agent@postgres/bank_a postgresql://agent@postgres/bank_b
      TREATY_PROXY_COORDINATOR: tcp://treatyd:7090
      TREATY_PROXY_KEY_FILE: /credentials/treaty-agent.key

  receiver:
    <<: *service
    command: [receiver, "8082", "tcp://treatyd:7090", "postgresql://bank@postgres/bank_b"]
    environment:
      TREATY_KEY_FILE: /credentials/receiver.key

  sender:
    <<: *service
    command: [sender, "8081", "tcp://treatyd:7090", "postgresql://bank@postgres/bank_a", "http://127.0.0.1:8082/"]
    environment:
      TREATY_KEY_FILE: /credentials/sender.key
    network_mode: service:receiver # both listen on loopback

volumes:
  banks:
  credentials:
  store:
