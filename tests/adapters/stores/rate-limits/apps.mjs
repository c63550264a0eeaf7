// An application for each library. Without a node they use the libraries' memory stores.
import 'reflect-metadata'
import { once } from 'node:events'
import fastifyRateLimit from '@fastify/rate-limit'
import { Controller, Get, Module } from '@nestjs/common'
import { APP_GUARD, NestFactory } from '@nestjs/core'
import { ThrottlerGuard, ThrottlerModule } from '@nestjs/throttler'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import Fastify from 'fastify'
import { holdfast } from 'holdfast'
import { expressRateLimitStore, fastifyRateLimitStore, throttlerStorage } from 'holdfast/stores'

const hourMs = 3_600_000

async function expressApp(node) {
  const errors = []
  const logger = { warn() {}, error: (error) => errors.push(error.code) }
  const limit = (name, options) =>
    rateLimit({
      windowMs: hourMs,
      limit: 2,
      standardHeaders: true,
      legacyHeaders: false,
      logger,
      store: node && expressRateLimitStore(node, name),
      ...options,
    })
  const routes = {
    plain: [limit('plain')],
    login: [limit('login', { skipSuccessfulRequests: true })],
    paid: [limit('paid', { skipFailedRequests: true })],
    plan: [limit('plan', { limit: (request) => Number(request.query.limit) })],
    both: [limit('outer', { limit: 3 }), limit('inner')],
    race: [limit('race', { limit: 25 })],
  }
  const app = express()
  for (const [name, limits] of Object.entries(routes)) {
    app.get(`/${name}`, ...limits, (request, response) =>
      response.status(Number(request.query.status ?? 200)).json(errors),
    )
    app.get(`/${name}/hits`, async (request, response) =>
      response.json((await limits[0].getKey(request.ip))?.totalHits),
    )
    app.get(`/${name}/reset`, async (request, response) =>
      response.json(await limits[0].resetKey(request.ip)),
    )
  }
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return server
}

async function fastifyApp(node) {
  const app = Fastify()
  await app.register(fastifyRateLimit, {
    max: 2,
    timeWindow: '1 hour',
    store: node && fastifyRateLimitStore(node, 'api'),
  })
  const routes = {
    a: undefined,
    b: undefined,
    own: { max: 3 },
    ban: { ban: 1 },
    group1: { groupId: 'g' },
    group2: { groupId: 'g' },
    zero: { max: 0, exponentialBackoff: true },
    backoff: { exponentialBackoff: true },
    restart: { continueExceeding: true },
    huge: { max: () => Number.POSITIVE_INFINITY, continueExceeding: true },
    race: { max: 25 },
  }
  for (const [name, settings] of Object.entries(routes))
    app.get(`/${name}`, { config: { rateLimit: settings } }, async () => 'ok')
  for (const max of [1, 3])
    app.get(
      `/hook${max}`,
      { config: { rateLimit: false }, preHandler: app.rateLimit({ max }) },
      async () => 'ok',
    )
  await app.listen({ port: 0, host: '127.0.0.1' })
  return app.server
}

async function nestApp(node) {
  class Routes {
    plain() {}
    race() {}
  }
  Controller()(Routes)
  for (const name of ['plain', 'race'])
    Get(name)(Routes.prototype, name, Object.getOwnPropertyDescriptor(Routes.prototype, name))
  const throttlers = [
    { ttl: hourMs, limit: 100 },
    {
      name: 'long',
      ttl: 2 * hourMs,
      blockDuration: 5 * hourMs,
      limit: (context) => (context.getHandler().name === 'race' ? 25 : 2),
    },
  ]
  class App {}
  Module({
    imports: [
      ThrottlerModule.forRoot({ throttlers, storage: node && throttlerStorage(node, 'api') }),
    ],
    controllers: [Routes],
    providers: [{ provide: APP_GUARD, useClass: ThrottlerGuard }],
  })(App)
  return (await NestFactory.create(App, { logger: false })).listen(0, '127.0.0.1')
}

const portsOf = async (node) => ({
  express: (await expressApp(node)).address().port,
  fastify: (await fastifyApp(node)).address().port,
  nest: (await nestApp(node)).address().port,
})

process.on('disconnect', () => process.exit())
const [engine, url] = process.argv.slice(2)
const rates = (await import(`holdfast/drivers/${engine}`))[engine](url)
const node = holdfast({ namespace: 'apps', otherwise: rates, observe: [] })
await node.port('rates')
process.send({ ours: await portsOf(node), memory: await portsOf() })
