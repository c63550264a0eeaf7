/**
 * Services, discovery, balancing and hashing in the table of the public API.
 */
import zlib from 'node:zlib'
import * as msgpackr from 'msgpackr'
import * as services from '../../src/api/services.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import {
  any,
  notYet,
  only,
  optional,
  options,
  type Place,
  reason,
  signal,
  text,
  waiting,
} from './places.ts'
import { type Call, name, named, row } from './public-api.ts'

export function ofServices(node: HoldfastNode): {
  calls: Record<string, Call>
  objects: Record<string, object>
} {
  const stock = services.service('stock', {
    procedures: { read: services.procedure<unknown>() },
  })
  const caller = services.client(node, stock, { timeoutMs: 50 })
  const endpoints = services.discovery(node, 'stock')
  const users = services.upstream(node, 'users', { timeoutMs: 50, endpoints: ['users:80'] })
  const callOptions = {
    timeoutMs: optional(only(50)),
    idempotent: optional(only(true)),
    key: optional(text()),
  }
  const serving = { read: () => 1 }
  const ring = services.hashRing({ nodes: ['a', 'b'] })
  const placement = (more: Readonly<Record<string, Place>> = {}): Place =>
    options({ nodes: only(['a', 'b']), seed: optional(text()), ...more })
  const healthy = () => true
  const canary = services.rollout(node, 'stock', {
    service: stock,
    percents: [100],
    everyMs: 600_000,
    healthy,
  })
  const release = options({ release: text() })
  const calls = {
    service: row(services.service, () => [
      only('stock'),
      options({
        procedures: { good: {}, legal: ['an object'] },
        version: optional(only(1)),
        codec: optional(only(undefined)),
        compression: optional(only(undefined)),
      }),
    ]),
    jwks: row(services.jwks, () => [
      options({ issuer: text(), audience: text(), keys: only({ keys: [{ kty: 'EC' }] }) }),
    ]),
    procedure: row(services.procedure, () => [
      options({
        idempotent: optional(only(true)),
        oneWay: optional(only(false)),
        input: optional(only(undefined)),
        output: optional(only(undefined)),
      }),
    ]),
    streamOf: row(services.streamOf, () => [optional(only(undefined))]),
    msgpack: row(services.msgpack, () => [only(msgpackr)]),
    gzip: row(services.gzip, () => [
      only(zlib),
      options({ level: optional(only(1)), sizeBytesMin: optional(only(100)) }),
    ]),
    serve: row(
      (...values: Parameters<typeof services.serve>) => services.serve(...values).stop(),
      () => [
        only(node),
        only(stock),
        only(serving),
        options({
          concurrency: optional(only(5)),
          ttlMs: optional(only(5_000)),
          reportLoad: optional(only(false)),
          streamsMax: optional(only(5)),
          stallMaxMs: optional(only(5_000)),
        }),
      ],
    ),
    client: row(services.client, () => [
      only(node),
      named((fresh) => services.service(fresh, { procedures: {} })),
      options({
        timeoutMs: optional(only(50)),
        attemptsMax: optional(only(3)),
        slowStartMs: optional(only(1_000)),
        panicShare: optional(only(0.5)),
        health: optional(only(undefined)),
        endpointsMax: optional(only(5)),
        balancer: optional(only(services.roundRobin())),
        endpoints: optional(only(endpoints)),
      }),
    ]),
    upstream: row(services.upstream, () => [
      only(node),
      name(),
      options({
        timeoutMs: optional(only(50)),
        attemptsMax: optional(only(3)),
        idleMs: optional(only(1_000)),
        prefer: optional(only(healthy)),
        ejectSlow: optional(only(true)),
        expectContinue: optional(only(true)),
        endpoints: optional(only(endpoints)),
      }),
    ]),
    // The simulator has no HTTP client. As in the global fetch, the options may be null.
    'upstream().fetch': row(users.fetch, () => [
      any('/users/7'),
      {
        ...options(
          Object.fromEntries(
            Object.entries(callOptions).map(([key, place]) => [key, notYet(place)]),
          ),
        ),
        legal: [],
        either: ['null', 'undefined', 'an object'],
      },
    ]),
    'upstream().run': row(users.run, () => [only(healthy), options({ ...callOptions, signal })]),
    discovery: row(services.discovery, () => [
      only(node),
      name(),
      options({
        from: optional(only(services.dns('stock.internal'))),
        file: optional(text('/stock.list')),
      }),
    ]),
    rollout: row(services.rollout, () => [
      only(node),
      name(),
      options({
        service: text('stock'),
        percents: only([10, 100]),
        everyMs: only(1_000),
        callsMin: optional(only(50)),
        healthy: only(healthy),
      }),
    ]),
    'rollout().run': row(canary.run, () => [
      options({ release: notYet(text()) }),
      notYet(options({ signal: notYet(signal) })),
    ]),
    'rollout().begin': row(canary.begin, () => [release, options({ id: optional(text()) })]),
    'rollout().wait': row(canary.wait, () => [
      notYet(text()),
      notYet(options({ signal: notYet(signal) })),
    ]),
    'rollout().find': row(canary.find, () => [text()]),
    'rollout().cancel': row(canary.cancel, () => [text(), reason]),
    dns: row(services.dns, () => [text('stock.internal')]),
    dnsServer: row(
      (...values: Parameters<typeof services.dnsServer>) => services.dnsServer(...values).stop(),
      () => [
        only(node),
        name(),
        options({ listen: only('127.0.0.1:0'), ttlMs: optional(only(5_000)) }),
      ],
    ),
    gateway: row(
      (...values: Parameters<typeof services.gateway>) => services.gateway(...values).stop(),
      () => [
        only(node),
        name(),
        options({
          listen: only('127.0.0.1:0'),
          routes: only([{ path: '/*', to: 'web' }]),
          health: optional(only({ path: '/health', everyMs: 1_000 })),
          tls: optional(only(undefined)),
          hosts: optional(only(['shop.example'])),
          cors: optional(only({ origins: ['*'] })),
          requestsMax: optional(only(5)),
          connectionsMax: optional(only(5)),
        }),
      ],
    ),
    consistentHash: row(services.consistentHash, () => [
      options({ loadMax: optional(only(1.25)) }),
    ]),
    hashRing: row(services.hashRing, () => [placement({ loadMax: optional(only(1.25)) })]),
    rendezvous: row(services.rendezvous, () => [placement()]),
    maglev: row(services.maglev, () => [placement()]),
    jumpHash: row(services.jumpHash, () => [placement()]),
    'hashRing().pick': row(ring.pick, () => [text()]),
    'hashRing().pickAll': row(ring.pickAll, () => [text(), only(2)]),
    registration: row(
      (...values: Parameters<typeof services.registration>) =>
        services.registration(...values).stop(),
      () => [
        only(node),
        name(),
        options({
          address: only('127.0.0.1:80'),
          ttlMs: optional(only(5_000)),
          weight: optional(only(1)),
          metadata: { good: {}, legal: ['undefined', 'an object'] },
        }),
      ],
    ),
    'client().read': row(caller.read, () => [
      any(1),
      notYet(
        options({
          signal: notYet(signal),
          id: notYet(optional(text())),
          key: notYet(optional(text())),
          timeoutMs: notYet(optional(only(50))),
        }),
      ),
    ]),
    'discovery().watch': row(endpoints.watch, () => [waiting]),
  }
  return {
    calls,
    objects: {
      'client()': caller,
      'upstream()': users,
      'discovery()': endpoints,
      'hashRing()': ring,
      'rollout()': canary,
    },
  }
}
