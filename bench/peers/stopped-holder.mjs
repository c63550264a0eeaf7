// The stopped holder: process A takes a lock in Redis, reads a balance, and gets SIGSTOP past its time to live. Process B takes
// the lock and adds 10. A continues and adds 1 to what it had read. A balance of 101 has lost B's deposit.
//
//   node bench/peers/stopped-holder.mjs
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { LockFactory } from '@verrou/core'
import { RedisStore } from '@verrou/core/drivers/redis'
import { Redis } from 'ioredis'
import { Mutex } from 'redis-semaphore'
import Redlock from 'redlock'
import { lock } from '../../dist/api/coordination.js'
import { fencedCommands, redis } from '../../dist/api/drivers/redis.js'
import { redisServer } from '../../dist/api/testing/engines.js'
import { holdfast } from '../../dist/index.js'
import { version } from './lib.mjs'

const ttlMs = 1_500
const rounds = 3

function ours(client, key, fence) {
  const node = holdfast({ namespace: 'bench', leases: redis(client), observe: [] })
  return lock(node, 'account', { ttlMs, fence }).acquire(key)
}

/** Each takes the lock and gives its library's own check; `send` only if the library guards commands. */
const contestants = {
  async 'SET NX PX (the floor)'(client, key) {
    while (!(await client.set(key, 'mine', 'PX', ttlMs, 'NX'))) await sleep(50)
    return { isHeld: () => 'has no check' }
  },
  [`redlock ${version('redlock')}`]: (client, key) =>
    new Promise((resolve) => {
      new Redlock([client], { retryCount: -1 }).using([key], ttlMs, (signal) => {
        resolve({ isHeld: () => !signal.aborted })
        return new Promise(() => {})
      })
    }),
  async [`verrou ${version('@verrou/core')}`](client, key) {
    const held = new LockFactory(new RedisStore({ connection: client })).createLock(key, ttlMs)
    await held.acquire()
    return { isHeld: () => !held.isExpired() }
  },
  async [`redis-semaphore ${version('redis-semaphore')}`](client, key) {
    const mutex = new Mutex(client, key, { lockTimeout: ttlMs, onLockLost() {} })
    await mutex.acquire()
    return { isHeld: () => mutex.isAcquired }
  },
  'Holdfast, fence: false': (client, key) => ours(client, key, false),
  async Holdfast(client, key) {
    const { isHeld, token } = await ours(client, key, true)
    const fence = { key: `${key}:fence`, token }
    return { isHeld, send: async (...words) => (await fencedCommands(client, fence, [words]))[0] }
  },
}

/** It writes whatever its check says, because a pause can also come just after the check. */
async function deposit(client, name, key, amount, meanwhile) {
  const { isHeld, send = client.call.bind(client) } = await contestants[name](client, key)
  const balance = Number(await send('GET', `${key}:balance`))
  await meanwhile?.()
  const believes = isHeld()
  const write = await send('SET', `${key}:balance`, balance + amount).catch(({ code }) => code)
  return { believes, write }
}

async function compare(client, url, name, key) {
  await client.set(`${key}:balance`, 100)
  const a = fork(new URL(import.meta.url), [url, name, key])
  try {
    await once(a, 'message')
    await deposit(client, name, key, 10)
    a.kill('SIGCONT')
    const [{ believes, write }] = await once(a, 'message')
    return `${believes} | ${write} | ${await client.get(`${key}:balance`)}`
  } finally {
    a.kill('SIGKILL')
  }
}

if (process.send) {
  const [url, name, key] = process.argv.slice(2)
  const standStill = async () => {
    await new Promise((sent) => process.send('has read', sent))
    process.kill(process.pid, 'SIGSTOP')
  }
  process.send(await deposit(new Redis(url), name, key, 1, standStill))
} else {
  const { url } = await redisServer()
  const client = new Redis(url)
  const seen = new Map(Object.keys(contestants).map((name) => [name, new Set()]))
  for (let round = 0; round < rounds; round += 1) {
    for (const [name, ends] of seen) ends.add(await compare(client, url, name, `${name}/${round}`))
  }
  console.log('| lock | "held?", as A continues | its write | balance |\n| --- | --- | --- | --- |')
  for (const [name, ends] of seen) for (const end of ends) console.log(`| ${name} | ${end} |`)
  process.exit()
}
