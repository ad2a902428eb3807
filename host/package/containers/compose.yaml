# Five nodes on one machine, each of which keeps its state in a volume. See docs/use/containers.md.
# Their ports are published on loopback, where `coracle client` looks by default.
#
# They have no key, which suits a private network on one machine. To encrypt their traffic, run
# `coracle key new > cluster.key`, give each node `secrets: [coracle]`, replace its CORACLE_PLAIN by
# `CORACLE_KEY_FILE: /run/secrets/coracle`, and add `secrets: {coracle: {file: ./cluster.key}}` below. The
# image sets CORACLE_ALLOW_READABLE_SECRETS, so the secret's mode may be 0444.

x-node: &node
  image: coracle
  restart: unless-stopped

services:
  node1:
    <<: *node
    hostname: node1
    environment:
      NODE_ID: "1"
      PEER_IDS: "2,3,4,5"
      CORACLE_SERVERS: node1:50051
      CORACLE_PLAIN: "1"
    ports:
      - "127.0.0.1:50051:50051/udp"
    volumes:
      - data1:/var/lib/coracle
  node2:
    <<: *node
    hostname: node2
    environment:
      NODE_ID: "2"
      PEER_IDS: "1,3,4,5"
      CORACLE_SERVERS: node2:50051
      CORACLE_PLAIN: "1"
    ports:
      - "127.0.0.1:50052:50051/udp"
    volumes:
      - data2:/var/lib/coracle
  node3:
    <<: *node
    hostname: node3
    environment:
      NODE_ID: "3"
      PEER_IDS: "1,2,4,5"
      CORACLE_SERVERS: node3:50051
      CORACLE_PLAIN: "1"
    ports:
      - "127.0.0.1:50053:50051/udp"
    volumes:
      - data3:/var/lib/coracle
  node4:
    <<: *node
    hostname: node4
    environment:
      NODE_ID: "4"
      PEER_IDS: "1,2,3,5"
      CORACLE_SERVERS: node4:50051
      CORACLE_PLAIN: "1"
    ports:
      - "127.0.0.1:50054:50051/udp"
    volumes:
      - data4:/var/lib/coracle
  node5:
    <<: *node
    hostname: node5
    environment:
      NODE_ID: "5"
      PEER_IDS: "1,2,3,4"
      CORACLE_SERVERS: node5:50051
      CORACLE_PLAIN: "1"
    ports:
      - "127.0.0.1:50055:50051/udp"
    volumes:
      - data5:/var/lib/coracle

volumes:
  data1:
  data2:
  data3:
  data4:
  data5:
