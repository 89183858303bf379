spring:
  application.name: shop
  main.banner-mode: off
logging:
  file.name: boot.log
  structured.format.console: ecs
server:
  address: 127.0.0.1
  port: 0
management.endpoints.web.exposure.include: health,metrics,refresh
logdrive:
  redact: [password]
  attributes:
    stage: none
---
spring.config.activate.on-profile: production
logdrive:
  url: ${log.server}
  attributes:
    stage: production
