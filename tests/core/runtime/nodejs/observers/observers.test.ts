import { channel, subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel'
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { diagnosticsChannels } from '../../../../../src/core/runtime/nodejs/observers/diagnostics-channels.ts'
import { eventWriter } from '../../../../../src/core/runtime/nodejs/observers/standard-error.ts'

describe('standard error', () => {
  beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] }))
  afterEach(() => void vi.useRealTimers())

  it('100,000 warnings are a handful of lines, and their number ten seconds later', () => {
    const stream = new PassThrough({ encoding: 'utf8' })
    const { event } = eventWriter(stream)
    const exits = process.listenerCount('exit')
    vi.clearAllTimers() // other test files share this process
    for (let id = 0; id < 100_000; id++) event('messageFailed', { queue: 'orders', id })
    expect(stream.read().split('\n')).toHaveLength(6)
    vi.advanceTimersByTime(10_000)
    expect(stream.read()).toMatch(/… 99995 more like this \(messageFailed orders\).*\n$/)
    expect(process.listenerCount('exit')).toBe(exits)
    expect(vi.getTimerCount()).toBe(0)
  })

  it('a reader that is gone harms nobody', () => {
    const stream = new PassThrough()
    stream.destroy()
    expect(() => eventWriter(stream).event('messageFailed', {})).not.toThrow()
    vi.runAllTimers()
  })
})

describe('diagnostics channels', () => {
  it('an event goes to who subscribed to its name', () => {
    const { event } = diagnosticsChannels()
    const heard: unknown[] = []
    const listener = (message: unknown, name: string | symbol): void =>
      void heard.push([name, message])
    event('leaseLost', { name: 'early' })
    subscribe('holdfast:leaseLost', listener)
    event('leaseLost', { name: 'a' })
    event('leaseEvicted', { name: 'b' })
    unsubscribe('holdfast:leaseLost', listener)
    event('leaseLost', { name: 'late' })
    expect(heard).toEqual([['holdfast:leaseLost', { name: 'a' }]])
    expect(channel('holdfast:leaseLost').hasSubscribers).toBe(false)
  })

  it('a span has the points of a TracingChannel, in their order', async () => {
    const { span } = diagnosticsChannels()
    const log: string[] = []
    const at = (point: string) => (message: unknown) =>
      void log.push(`${point} ${JSON.stringify((message as { attributes: object }).attributes)}`)
    const points = ['start', 'end', 'asyncStart', 'asyncEnd', 'error'] as const
    const subscribers = Object.fromEntries(points.map((point) => [point, at(point)]))
    const traced = tracingChannel('holdfast:send')
    traced.subscribe(subscribers as never)
    try {
      const result = await span('send', { attributes: { to: 'orders' } }, async ({ set }) => {
        set('bytes', 3)
        return 'sent'
      })
      expect(result).toBe('sent')
      const known = '{"to":"orders","bytes":3}'
      expect(log).toEqual([
        'start {"to":"orders"}',
        ...['end', 'asyncStart', 'asyncEnd'].map((point) => `${point} ${known}`),
      ])
      log.length = 0
      const failing = span('send', {}, () => {
        throw new Error('refused')
      })
      await expect(failing).rejects.toThrow('refused')
      expect(log.map((line) => line.split(' ')[0])).toEqual([
        'start',
        'end',
        'error',
        'asyncStart',
        'asyncEnd',
      ])
    } finally {
      traced.unsubscribe(subscribers as never)
    }
  })
})
