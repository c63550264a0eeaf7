import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { describe, expect, it, vi } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { sleep } from '../../src/api/runtime.ts'
import type { Driver, DriverContext } from '../../src/core/ports/driver.ts'
import type { Part } from '../../src/core/ports/node.ts'
import { recordPorts } from '../../src/core/ports/record-ports.ts'
import { holdfast } from '../../src/node/holdfast.ts'
import { withNode } from '../../src/testing/with-node.ts'

const part = (log: string[], name: string, more: Partial<Part> = {}): Part => {
  const over = new AbortController()
  return {
    signal: over.signal,
    async stop() {
      log.push(`stop ${name}`)
      over.abort()
    },
    [Symbol.asyncDispose]: async () => {},
    ...more,
  }
}

describe('a node', () => {
  it('opens nothing until a feature needs it, and closes what it opened', async () => {
    const log: string[] = []
    const driver: Driver<'leases'> = {
      name: 'counted',
      offers: { leases: true },
      async open() {
        log.push('opened')
        return { leases: {} as never, close: async () => void log.push('closed') }
      },
    }
    const node = holdfast({ namespace: 'test', leases: driver, observe: [] })
    lock(node, 'invoice', { ttlMs: 1_000 })
    expect(log).toEqual([])
    await Promise.all([node.port('leases'), node.port('leases')])
    await node.stop()
    expect(log).toEqual(['opened', 'closed'])
    await expect(node.port('leases')).rejects.toMatchObject({ code: 'closed' })
  })

  it(
    'a driver that lacks the port is refused by name',
    withNode(
      async ({ node }) => {
        await expect(node.port('queues')).rejects.toMatchObject({
          code: 'capability-missing',
          message: expect.stringContaining('holdfast({ queues: … })'),
        })
      },
      {
        queues: {
          name: 'bare',
          offers: {},
          open: async () => ({ close: async () => {} }),
        } as never,
      },
    ),
  )

  it(
    'a driver hears what it will be asked for',
    withNode(async ({ another }) => {
      const heard: unknown[] = []
      const driver = (name: string) => ({
        name,
        offers: { leases: true, records: true, database: true },
        async open({ ports }: DriverContext) {
          heard.push(name, ports)
          return { leases: {}, database: {}, close: async () => {} }
        },
      })
      const [database, otherwise] = [driver('one'), driver('other')]
      const node = another({ database: database as never, otherwise: otherwise as never })
      await node.port('database')
      await node.port('leases')
      expect(heard).toEqual(['one', ['database'], 'other', ['leases', 'records', ...recordPorts]])
      await node.stop()
    }),
  )

  it(
    'a driver that could not be opened is tried again',
    withNode(async ({ another }) => {
      let tries = 0
      const flaky = {
        name: 'flaky',
        offers: { leases: true },
        async open() {
          tries += 1
          if (tries === 1) throw new Error('not yet')
          return { leases: { ready: true }, close: async () => {} }
        },
      }
      const node = another({ leases: flaky as never })
      // Whoever needed it has not done anything yet.
      await expect(node.port('leases')).rejects.toMatchObject({
        code: 'unavailable',
        outcome: 'not-applied',
        message: 'driver "flaky" could not be opened: not yet',
      })
      expect(await node.port('leases')).toEqual({ ready: true })
      await node.stop()
    }),
  )

  it(
    'what stops, stops in order, whatever fails on the way',
    withNode(async ({ another }) => {
      const log: string[] = []
      const event = (name: string, fields?: object): void =>
        void log.push(`${name} ${JSON.stringify(fields)}`)
      const node = another({ observe: [{ event }] })
      const failing = async (): Promise<void> => {
        throw new Error('stuck')
      }
      node.part('tool', 'a', {}, () => part(log, 'tool'))
      node.part('saga', 'a', {}, () => part(log, 'worker', { role: 'worker' }))
      node.part('queue', 'a', {}, () => part(log, 'source', { role: 'source' }))
      node.part('queue', 'b', {}, () => part(log, 'failing', { role: 'source', stop: failing }))
      await node.start()
      await Promise.all([node.stop(), node.stop()])
      expect(log).toEqual([
        'stop source',
        expect.stringMatching(
          /^partStopFailed \{"part":"queue .+b.+"error":"Error: stuck","errorStack"/,
        ),
        'stop worker',
        'stop tool',
      ])
      await expect(node.start()).rejects.toMatchObject({ code: 'closed' })
    }),
  )

  it(
    'a part made after the start begins at once',
    withNode(async ({ node }) => {
      const log: string[] = []
      const start = async (): Promise<void> => void log.push('started')
      await node.start()
      node.part('queue', 'late', {}, () => part(log, 'late', { role: 'source', start }))
      expect(log).toEqual(['started'])
    }),
  )

  it(
    'what is stopped while it starts has not failed',
    withNode(async ({ another }) => {
      const events: string[] = []
      const node = another({ observe: [{ event: (name) => void events.push(name) }] })
      await node.start()
      const over = new AbortController()
      const start = (): Promise<void> =>
        new Promise((_, reject) => over.signal.addEventListener('abort', () => reject(new Error())))
      const stop = async (): Promise<void> => over.abort()
      node.part('queue', 'late', {}, () => part([], 'late', { start, stop }))
      await node.stop()
      expect(events).toEqual([])
    }),
  )

  it(
    'the same name gives the same object; with other options it is an error',
    withNode(async ({ node }) => {
      const first = lock(node, 'invoice', { ttlMs: 1_000 })
      expect(lock(node, 'invoice', { ttlMs: 1_000 })).toBe(first)
      expect(() => lock(node, 'invoice', { ttlMs: 2_000 })).toThrow(
        'lock "invoice" is defined already, with another ttlMs',
      )
    }),
  )

  it(
    'names are for code: the 1,001st of a kind is refused',
    withNode(async ({ node }) => {
      for (let index = 0; index < 1_000; index++) lock(node, `invoice-${index}`, { ttlMs: 1_000 })
      expect(() => lock(node, 'one-more', { ttlMs: 1_000 })).toThrow(
        'exceeds the limit of 1000 names',
      )
    }),
  )

  it(
    'who forgets start() is reminded after ten seconds',
    withNode(async ({ another }) => {
      const events: string[] = []
      const node = another({ observe: [{ event: (name) => void events.push(name) }] })
      node.part('queue', 'a', {}, () => part([], 'a', { role: 'source' }))
      await sleep(node.runtime.timers, 9_900)
      expect(events).toEqual([])
      await sleep(node.runtime.timers, 200)
      expect(events).toEqual(['nodeNotStarted'])
      await node.stop()
    }),
  )

  it('says on standard error what goes wrong, unless it is told to be silent', async () => {
    const written: string[] = []
    const write = vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
      written.push(String(text))
      return true
    })
    const heard = vi.fn()
    subscribe('holdfast:partStopFailed', heard)
    const stop = async (): Promise<void> => {
      throw new Error('stuck')
    }
    try {
      await withNode(
        async ({ node }) => void node.part('tool', 'c', {}, () => part([], 'c', { stop })),
      )()
      for (const [name, options] of [
        ['a', {}],
        ['b', { observe: [] }],
      ] as const) {
        const node = holdfast({ namespace: 'test', ...options })
        node.part('tool', name, {}, () => part([], name, { stop }))
        await node.stop()
      }
    } finally {
      write.mockRestore()
      unsubscribe('holdfast:partStopFailed', heard)
    }
    expect(written).toEqual([
      expect.stringMatching(
        / holdfast warn: tool "a" did not stop cleanly: stuck; .*\n +at .*holdfast\.test\.ts/,
      ),
    ])
    expect(heard).toHaveBeenCalledTimes(2)
  })

  it.each([
    [null, 'holdfast() got null'],
    [{}, 'namespace is'],
    [{ namespace: ' ' }, 'namespace is'],
    [{ namespace: 'shop', leases: 'redis' }, 'leases is not a driver'],
    [{ namespace: 'shop', observe: console }, 'observe is not a list'],
    [{ namespace: 'shop', process: '' }, 'process is'],
  ])('bad options %# say what was expected', (options, message) => {
    expect(() => holdfast(options as never)).toThrow(message)
  })
})
