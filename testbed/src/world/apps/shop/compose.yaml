# `shop` passes each request to `store`, which answers with what it has written to its volume.
name: shop
x-pontoon: { replicas: 2, failover: auto }
services:
  shop:
    build: .
    ports: ["8080:8080"]
    mem_limit: 32m
    depends_on: [store]
  store:
    build: .
    mem_limit: 32m
    volumes: ["data:/data"]
volumes:
  data:
