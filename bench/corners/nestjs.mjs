/**
 * The processor time that `@Limited` and `@Deadline` add to a request in NestJS, beside an empty guard and an empty interceptor. The
 * requests are pipelined on one socket, and the limiter answers from memory, so that only the adapter counts.
 *
 *   npm run build && node bench/corners/nestjs.mjs [rounds] [build folder]
 */
import 'reflect-metadata'
import { connect } from 'node:net'
import { resolve } from 'node:path'
import process from 'node:process'
import { Controller, Get, Module, UseGuards, UseInterceptors } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { importEntry } from '../../tests/golden/entry-point.mjs'
import { median } from '../queue/workloads.mjs'

const [rounds = 100, build = resolve(import.meta.dirname, '../..')] = process.argv.slice(2)
const { Deadline, Limited } = await importEntry(build, 'nestjs')
const { tokenBucket } = await importEntry(build, 'resilience')
const limiter = {
  name: 'requests',
  rate: tokenBucket({ count: 100, everyMs: 1_000 }),
  take: async () => ({ allowed: true, counted: true, remaining: 99, retryAfterMs: 0 }),
}
const decorators = {
  nothing() {},
  guard: UseGuards({ canActivate: async () => true }),
  interceptor: UseInterceptors({ intercept: (_, next) => next.handle() }),
  Limited: Limited(limiter),
  Deadline: Deadline({ timeoutMs: 30_000 }),
}

class Routes {}
for (const [name, decorate] of Object.entries(decorators)) {
  Routes.prototype[name] = () => ({ ok: true })
  const descriptor = Object.getOwnPropertyDescriptor(Routes.prototype, name)
  for (const one of [decorate, Get(name)]) one(Routes.prototype, name, descriptor)
}
Controller()(Routes)
class App {}
Module({ controllers: [Routes] })(App)
const app = await NestFactory.create(App, { logger: false })
const server = await app.listen(0, '127.0.0.1')
const socket = connect(server.address().port, '127.0.0.1').setEncoding('latin1')
const chunks = socket[Symbol.asyncIterator]()

const requests = 20
async function timeUs(name) {
  const before = process.cpuUsage()
  socket.write(`GET /${name} HTTP/1.1\r\nHost: localhost\r\n\r\n`.repeat(requests))
  // Each body ends with the only brace of its response.
  for (let left = requests; left > 0;) left -= (await chunks.next()).value.split('}').length - 1
  const { user, system } = process.cpuUsage(before)
  return (user + system) / requests
}

const times = new Map(Object.keys(decorators).map((name) => [name, []]))
for (let round = 0; round < 2 * rounds; round += 1)
  for (const [name, all] of times) all.push(await timeUs(name))
const medianUs = (name) => median(times.get(name).slice(rounds))
for (const name of times.keys())
  console.log(`${name.padEnd(12)} ${(medianUs(name) - medianUs('nothing')).toFixed(0)} µs more`)
socket.destroy()
await app.close()
