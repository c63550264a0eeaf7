/**
 * The table of sessions and of the adapters for web frameworks, for `public-api.ts`.
 */
import 'express-session'
import { cronCoordinator } from '../../src/api/compute.ts'
import { central, jwt, sealedCookie, sessions } from '../../src/api/data.ts'
import * as express from '../../src/api/express.ts'
import * as fastify from '../../src/api/fastify.ts'
import * as hono from '../../src/api/hono.ts'
import { queue } from '../../src/api/messaging.ts'
import * as nestjs from '../../src/api/nestjs.ts'
import { limiter, timeout, tokenBucket } from '../../src/api/resilience.ts'
import * as stores from '../../src/api/stores.ts'
import { idempotency } from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, notYet, only, optional, options, type Place, text } from './places.ts'
import { type Made, name, row, work } from './public-api.ts'

/** A legal call loads a framework, which reads the real clock. The live tests make those calls. */
function wrongOnly(place: Place): Place {
  const fields = Object.entries(place.fields ?? {}).map(([key, field]) => [key, notYet(field)])
  return { ...notYet(place), fields: Object.fromEntries(fields) }
}

export function ofSessions(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const logins = sessions(node, 'logins', { idleMs: 1_000, owner: () => 'ann' })
  const rate = tokenBucket({ count: 1, everyMs: 1_000 })
  const coordinator = cronCoordinator(node)
  const secrets = only(['s'.repeat(32)])
  const callback = optional(only(work))
  // The cache checks its own options when the application starts.
  const freshMs = any(1_000)
  // It comes from a client, so any text is an id that is refused.
  const id = {
    good: 'a',
    legal: ['empty text', '"__proto__"', '10 MB of text', 'a lone surrogate'],
  }
  const owner = { ...text(), legal: [...text().legal, '-1'] }
  // The table of `store` defines `__proto__` with other options.
  const storeName = () => notYet(name())
  const sessionStore = () => [
    only(node),
    storeName(),
    optional(options({ idleMs: optional(only(1_000)) })),
  ]
  const cookie = {
    cookie: optional(text()),
    secure: optional(only(true)),
    sameSite: optional(only('Lax')),
  }
  const deadline = [options({ timeoutMs: only(50) })]
  const key = { good: work, legal: ['undefined', 'an object'] }
  const limited = [only(limiter(node, 'requests', { rate, outage: 'allow' })), key]
  const request = { headers: {}, socket: { remoteAddress: '192.0.2.1' } }
  const context = { req: { header() {} }, env: { incoming: request } }
  const hops = options({ proxyHops: optional(only(1)) })
  const idempotent = [
    only(idempotency(node, 'requests', { ttlMs: 1_000 })),
    options({ owner: callback, holdMaxMs: optional(only(50)) }),
  ]
  const middleware = Object.entries({ '': hono, 'express.': express, 'fastify.': fastify }).map(
    ([prefix, adapter]) => ({
      [`${prefix}deadline`]: row(adapter.deadline, () => deadline),
      [`${prefix}limited`]: row(adapter.limited, () => limited),
      [`${prefix}clientAddress`]: row(adapter.clientAddress, () => [
        only(prefix === '' ? context : request),
        hops,
      ]),
      [`${prefix}idempotent`]: row(adapter.idempotent, () => idempotent),
      [`${prefix}withSession`]: row(adapter.withSession, () => [only(logins), options(cookie)]),
      [`${prefix}health`]: row(adapter.health, () => [only(node), options({ ready: callback })]),
      [`${prefix}traced`]: row(adapter.traced, () => [only(node)]),
      [`${prefix}problems`]: row(adapter.problems, () => []),
    }),
  )
  const calls = {
    ...Object.assign({}, ...middleware),
    Deadline: row(nestjs.Deadline, () => deadline),
    Limited: row(nestjs.Limited, () => limited.map(wrongOnly)),
    'nestjs.clientAddress': row(nestjs.clientAddress, () => [only(request), hops]),
    Idempotent: row(nestjs.Idempotent, () => idempotent.map(wrongOnly)),
    Cached: row(nestjs.Cached, () => [
      wrongOnly(text()),
      notYet(options({ key: only(work), freshMs })),
    ]),
    CacheEvict: row(nestjs.CacheEvict, () => [text(), options({ key: only(work) })].map(wrongOnly)),
    Locked: row(nestjs.Locked, () => [text(), options({ key: only(work) })].map(wrongOnly)),
    Guarded: row(nestjs.Guarded, () =>
      [text(), options({ rules: only([timeout({ timeoutMs: 1_000 })]) })].map(wrongOnly),
    ),
    RequestValue: row(nestjs.RequestValue, () => [only('signal')]),
    RunOnce: row(nestjs.RunOnce, () => [text(), options({})]),
    InjectQueue: row(nestjs.InjectQueue, () => [wrongOnly(text())]),
    InjectJob: row(nestjs.InjectJob, () => [wrongOnly(text())]),
    InjectWorkflow: row(nestjs.InjectWorkflow, () => [wrongOnly(text())]),
    InjectSchedules: row(nestjs.InjectSchedules, () => [wrongOnly(text())]),
    OnJobChange: row(nestjs.OnJobChange, () => [text()]),
    OnWorkerEvent: row(nestjs.OnWorkerEvent, () => [
      only('completed'),
      options({ job: optional(text()) }),
    ]),
    getSchedulesToken: row(nestjs.getSchedulesToken, () => [text()]),
    Processor: row(nestjs.Processor, () => [wrongOnly(text())]),
    getQueueToken: row(nestjs.getQueueToken, () => [text()]),
    getJobToken: row(nestjs.getJobToken, () => [text()]),
    getWorkflowToken: row(nestjs.getWorkflowToken, () => [text()]),
    Consume: row(nestjs.Consume, () => [
      { ...text(), good: queue(node, 'consumed', {}) },
      { good: {}, legal: ['an object', 'undefined'] },
    ]),
    HoldfastModule: row(nestjs.HoldfastModule.forRoot, () =>
      [
        options({
          node: only(node),
          sessions: optional(only(logins)),
          ready: callback,
          ...cookie,
          drainMs: optional(only(50)),
          problems: optional(only(true)),
          traced: optional(only(true)),
        }),
      ].map(wrongOnly),
    ),
    cronCoordinator: row(cronCoordinator, () => [only(node)]),
    'cronCoordinator().shouldRun': row(coordinator.shouldRun, () => [text(), only(1_000)]),
    central: row(central, () => []),
    sealedCookie: row(sealedCookie, () => [options({ secrets })]),
    jwt: row(jwt, () => [options({ secrets, issuer: text() })]),
    sessions: row(sessions, () => [
      only(node),
      name(),
      options({
        idleMs: only(1_000),
        ageMaxMs: optional(only(1_000)),
        owner: callback,
        store: optional(only(central())),
      }),
    ]),
    'sessions().create': row(logins.create, () => [any({})]),
    'sessions().get': row(logins.get, () => [id]),
    'sessions().update': row(logins.update, () => [id, only(work)]),
    'sessions().renew': row(logins.renew, () => [id, callback]),
    'sessions().identify': row(logins.identify, () => [id]),
    'sessions().delete': row(logins.delete, () => [id]),
    'sessions().deleteAll': row(logins.deleteAll, () => [owner]),
    'sessions().list': row(logins.list, () => [owner]),
    'sessions().end': row(logins.end, () => [owner, text()]),
    keyvStore: row(stores.keyvStore, () => [only(node), storeName()]),
    fastifySessionStore: row(stores.fastifySessionStore, sessionStore),
    expressSessionStore: row(stores.expressSessionStore, sessionStore),
    socketIoAdapter: row(stores.socketIoAdapter, () => [only(node), name()].map(wrongOnly)),
  }
  return { calls, objects: { 'sessions()': logins, 'cronCoordinator()': coordinator } }
}
