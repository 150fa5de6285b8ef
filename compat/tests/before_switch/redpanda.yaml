services:
  kafka:
    image: redpandadata/redpanda:v25.1.1
    command: redpanda start --mode dev-container --kafka-addr 0.0.0.0:9092 --advertise-kafka-addr localhost:9092
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data:/var/lib/redpanda/data"]
    healthcheck:
      test: rpk cluster health
volumes:
  data:
