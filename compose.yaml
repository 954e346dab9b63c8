# A cluster of three nodes with PostgreSQL. docs/start/install.md describes how to create the two secrets in the file .env.
name: tidegate

x-settings: &settings
  TIDEGATE_DATABASE: postgres
  TIDEGATE_PG_HOST: postgres
  TIDEGATE_PG_DATABASE: tidegate
  TIDEGATE_PG_USER: tidegate
  TIDEGATE_PG_PASSWORD: &password ${POSTGRES_PASSWORD:?put the output of 'openssl rand -hex 32' into .env}
  TIDEGATE_CLUSTER_SECRET: ${TIDEGATE_CLUSTER_SECRET:?put the output of 'openssl rand -hex 32' into .env}
  TIDEGATE_CLUSTER_LISTEN: 0.0.0.0:8005
  TIDEGATE_CLUSTER_SEEDS: node1, node2, node3
  # Published on 127.0.0.1 only, but every container of this network can connect. Set TIDEGATE_ADMIN_TOKEN before you
  # add services that you do not trust.
  TIDEGATE_ADMIN_LISTEN: 0.0.0.0:8001

x-node: &node
  image: tidegate
  # The service `migrations` builds the image.
  pull_policy: never
  depends_on:
    migrations:
      condition: service_completed_successfully
  restart: unless-stopped
  # Longer than drain_timeout.
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: tidegate
      POSTGRES_PASSWORD: *password
    volumes: ["postgres:/var/lib/postgresql/data"]
    restart: unless-stopped
    healthcheck:
      # By TCP, because the temporary server that creates the database listens on the Unix socket only.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, tidegate]
      interval: 2s
      retries: 30

  migrations:
    build: .
    image: tidegate
    pull_policy: build
    # Creates the schema, or updates it.
    command: [tidegate, migrations, bootstrap]
    environment: *settings
    depends_on:
      postgres:
        condition: service_healthy
    healthcheck:
      disable: true

  node1:
    <<: *node
    environment:
      <<: *settings
      TIDEGATE_NODE_ID: node1
    ports: ["8000:8000", "127.0.0.1:8001:8001"]
    volumes: ["node1:/data"]

  node2:
    <<: *node
    environment:
      <<: *settings
      TIDEGATE_NODE_ID: node2
    ports: ["8010:8000", "127.0.0.1:8011:8001"]
    volumes: ["node2:/data"]

  node3:
    <<: *node
    environment:
      <<: *settings
      TIDEGATE_NODE_ID: node3
    ports: ["8020:8000", "127.0.0.1:8021:8001"]
    volumes: ["node3:/data"]

volumes:
  postgres:
  node1:
  node2:
  node3:
