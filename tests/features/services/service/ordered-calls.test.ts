import { setMaxListeners } from 'node:events'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  client,
  procedure,
  registration,
  roundRobin,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ordered = () => procedure({ ordered: true })
const account = service('account', {
  procedures: { add: ordered(), take: ordered(), note: procedure({ ordered: true, oneWay: true }) },
})
const key = { key: 'a' }
const outcomes = (calls) =>
  Promise.all(calls.map((call) => call.catch((error) => `${error.code} ${error.outcome}`)))

/** Handlers take `ms`, and write their start and end to `log`. */
const withServers = (body) =>
  withNode(async ({ node, another }) => {
    const nodes = []
    const log = []
    const wait = (ms) => sleep(node.runtime.timers, ms)
    function named(process) {
      const identity = { ...node.runtime.identity, process }
      nodes.push(another({ runtime: { ...node.runtime, identity } }))
      return nodes.at(-1)
    }
    async function host(name, { definition = account, handler, ...options } = {}) {
      async function add({ id, ms = 10, fails }) {
        log.push(`+${id}`)
        await wait(ms)
        log.push(`-${id}`)
        if (fails) throw new Error('a bug')
        return name
      }
      const own = named(name)
      serve(own, definition, { add: handler ?? add, take: add, note: add }, options)
      await own.start()
      return own
    }
    const caller = (options, definition = account) =>
      client(named(`caller-${nodes.length}`), definition, { timeoutMs: 5_000, ...options })
    try {
      await body({ node, host, caller, log, wait })
    } finally {
      await Promise.all(nodes.map((one) => one.stop()))
    }
  })

describe('ordered calls', () => {
  it('need a key, and exclude streams', async () => {
    for (const side of ['input', 'output']) {
      expect(() => procedure({ ordered: true, [side]: streamOf(z.number()) })).toThrow(/stream/)
    }
    await withServers(async ({ caller }) => {
      expect(await outcomes([caller().add({})])).toEqual(['invalid-argument invalid'])
    })()
  })

  it(
    'run in order across procedures and servers, with the input as it was at the call',
    withServers(async ({ host, caller, log }) => {
      await host('one')
      await host('two')
      const calls = caller({ balancer: roundRobin() })
      const input = {}
      const made = ['add', 'note', 'take', 'add'].map((name, id) =>
        calls[name](Object.assign(input, { id, ms: 40 - 10 * id }), key),
      )
      await Promise.all(made)
      expect(log.join(' ')).toBe('+0 -0 +1 -1 +2 -2 +3 -3')
    }),
  )

  it(
    'send a key to one server, where its waiting calls do not hold up other keys',
    withServers(async ({ host, caller, log, wait }) => {
      await host('one', { concurrency: 2 })
      const busy = [0, 1, 2].map((id) => caller().add({ id, ms: 1_000 }, key))
      await wait(500)
      const calls = caller()
      await calls.add({ id: 'b' }, { key: 'ключ' })
      expect(log.slice(1)).toEqual(['+b', '-b'])
      await Promise.all(busy)
      await host('two')
      await wait(1_000)
      const names = await Promise.all(Array.from({ length: 10 }, () => calls.add({}, key)))
      expect(new Set(names).size).toBe(1)
    }),
  )

  it(
    'are retried on the server that is up, if the server of their key is listed but down',
    withServers(async ({ node, host, caller }) => {
      const add = procedure({ ordered: true, idempotent: true })
      const definition = service('account', { procedures: { ...account.procedures, add } })
      const seen = new Set()
      function handler(_, { key }) {
        if (seen.has(key)) return 'done'
        seen.add(key)
        throw new Error('a deadlock')
      }
      await host('one', { definition, handler })
      registration(node, 'account', { address: '127.0.0.1:1' })
      await node.start()
      for (const key of 'abcdefgh')
        expect(await caller({}, definition).add({}, { key })).toBe('done')
    }),
  )

  it(
    'say so when they time out waiting for their key',
    withServers(async ({ host, caller }) => {
      await host('one')
      const calls = caller({ timeoutMs: 500 })
      await expect(calls.add({ ms: 2_000 }, key)).rejects.toThrow(/before the deadline$/)
      await expect(calls.add({}, key)).rejects.toThrow(/waiting for its key/)
    }),
  )

  it(
    'go on after a failure, a timeout and a cancellation, once the handler has ended',
    withServers(async ({ host, caller, log }) => {
      await host('one')
      const calls = caller()
      const cancel = new AbortController()
      const made = [
        calls.add({ id: 0, fails: true }, key),
        calls.add({ id: 1, ms: 2_000 }, { ...key, timeoutMs: 500 }),
        calls.add({ id: 'in the client' }, { ...key, timeoutMs: 200 }),
        calls.add({ id: 'in the server' }, { ...key, timeoutMs: 1_000 }),
        calls.add({ id: 'cancelled' }, { ...key, signal: cancel.signal }),
        calls.add({ id: 2 }, key),
      ]
      cancel.abort()
      expect(await outcomes(made)).toEqual([
        'outcome-unknown unknown',
        'deadline-exceeded unknown',
        'deadline-exceeded not-applied',
        'deadline-exceeded not-applied',
        'cancelled not-applied',
        'one',
      ])
      expect(log.join(' ')).toBe('+0 -0 +1 -1 +2 -2')
    }),
  )

  it(
    'keep their place through a retry and a slow interceptor, and get growing tokens',
    withServers(async ({ host, caller, wait }) => {
      const add = procedure({ ordered: true, idempotent: true })
      const definition = service('account', { procedures: { add } })
      const seen = []
      function handler(id, call) {
        seen.push({ text: `${call.key}${id}`, token: call.fencingToken })
        if (id === 0 && call.attempt === 1) throw new Error('once')
      }
      await host('one', { definition, handler })
      const slow = (call, next) => wait(100 - 50 * call.input).then(() => next(call))
      const calls = caller({ interceptors: [slow] }, definition)
      await Promise.all([0, 1].map((id) => calls.add(id, key)))
      expect(seen.map(({ text }) => text)).toEqual(['a0', 'a0', 'a1'])
      expect(seen[0].token < seen[1].token && seen[1].token < seen[2].token).toBe(true)
    }),
  )

  it(
    'take their key from an interceptor, and hold it when a server interceptor answers early',
    withServers(async ({ host, caller, log, wait }) => {
      await host('one', { interceptors: [(call, next) => Promise.race([next(call), wait(5)])] })
      const calls = caller({ interceptors: [(call, next) => next({ ...call, ...key })] })
      await Promise.all([0, 1].map((id) => calls.add({ id, ms: 500 })))
      expect(log.join(' ')).toBe('+0 -0 +1')
      await wait(500)
    }),
  )

  it(
    'abort the signal when the lease is lost',
    withServers(async ({ node, host, caller }) => {
      async function handler(_, { signal }) {
        await (await node.port('leases')).inspection.evict('ordered/account/a')
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
        return signal.reason.code
      }
      await host('one', { handler })
      expect(await caller().add({}, key)).toBe('lease-lost')
    }),
  )

  it(
    'are rejected beyond the limit of their queue',
    withServers(async ({ host, caller }) => {
      await host('one')
      const calls = caller()
      const cancel = new AbortController()
      setMaxListeners(0, cancel.signal)
      const options = { ...key, signal: cancel.signal }
      const made = outcomes(Array.from({ length: 10_002 }, () => calls.add({}, options)))
      const other = calls.add({}, { key: 'b' })
      cancel.abort()
      expect((await made).slice(-2)).toEqual([
        'cancelled not-applied',
        'limit-exceeded not-applied',
      ])
      expect(await other).toBe('one')
    }),
  )

  it(
    'run only where caller and server agree on the option',
    withServers(async ({ host, caller, wait }) => {
      const plain = service('account', { procedures: { add: procedure() } })
      await host('old', { definition: plain })
      const [calls, oldCalls] = [caller(), caller({}, plain)]
      await expect(calls.add({}, key)).rejects.toMatchObject({ code: 'capability-missing' })
      await host('new')
      await wait(1_000)
      for (const key of 'abcdefgh') {
        expect([await calls.add({}, { key }), await oldCalls.add({})]).toEqual(['new', 'old'])
      }
    }),
  )
})
