# A three-member cluster on one host. Build the image first; see docs/deploy/docker.md.
#
#   docker compose --file contrib/container/compose.yaml up --detach
#
# The ports are published on loopback only, because any client has full access until you enable authentication.

name: kv

x-member: &member
  image: kvd
  pull_policy: never
  restart: unless-stopped

x-settings: &settings
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: a=http://kvd-a:2380,b=http://kvd-b:2380,c=http://kvd-c:2380
  ETCD_INITIAL_CLUSTER_STATE: auto
  ETCD_INITIAL_CLUSTER_TOKEN: compose-1

services:
  kvd-a:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: a
      ETCD_ADVERTISE_CLIENT_URLS: http://kvd-a:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://kvd-a:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-a:/var/lib/kvd"]
  kvd-b:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: b
      ETCD_ADVERTISE_CLIENT_URLS: http://kvd-b:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://kvd-b:2380
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["data-b:/var/lib/kvd"]
  kvd-c:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: c
      ETCD_ADVERTISE_CLIENT_URLS: http://kvd-c:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://kvd-c:2380
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["data-c:/var/lib/kvd"]

# Compose would read a one-letter name as a Windows drive, and mount an anonymous volume instead.
volumes:
  data-a:
  data-b:
  data-c:
