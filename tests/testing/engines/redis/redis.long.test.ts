import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { cutter } from '../../../../src/testing/engines/cutter.ts'
import { engineSuiteWith } from '../../../../src/testing/engines/engine-suite.ts'
import { redisCommand, redisCommands } from '../../../../src/testing/engines/redis/redis-command.ts'
import { redisSentinel } from '../../../../src/testing/engines/redis/redis-sentinel.ts'
import {
  type RedisServerOptions,
  redisServer,
} from '../../../../src/testing/engines/redis/redis-server.ts'
import { keepEngineLogs } from '../../../../src/testing/engines/workspace.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function startRedis(options?: RedisServerOptions) {
  const server = await redisServer(options)
  onTestFinished(() => server.stop())
  return server
}

engineSuite('redis', 'a Redis server', () => {
  test('every acknowledged write is there after three times kill -9', async () => {
    const server = await startRedis({ appendfsync: 'always' })
    let acknowledged = 0
    for (let round = 0; round < 3; round += 1) {
      const killed = new Promise((resolve) => setTimeout(resolve, 50)).then(() => server.kill())
      while (await redisCommand(server.port, 'INCR', 'count').catch(() => undefined)) {
        acknowledged += 1
      }
      await killed
      await server.restart()
    }
    expect(acknowledged).toBeGreaterThan(0)
    const stored = Number(await redisCommand(server.port, 'GET', 'count'))
    expect(stored).toBeGreaterThanOrEqual(acknowledged)
  })

  test('a write that was acknowledged during a sync is there after kill -9', async () => {
    const server = await startRedis({ settings: { 'auto-aof-rewrite-percentage': '0' } })
    const large = 'x'.repeat(2_000_000)
    const hasUnwritten = async () =>
      !String(await redisCommand(server.port, 'INFO', 'persistence')).includes(
        'aof_buffer_length:0',
      )
    // Large values make the sync slow. On a disk without delay, no write is ever held back.
    let acknowledged = 0
    do {
      await redisCommands(server.port, ['SET', 'large', large], ['INCR', 'count'])
      acknowledged += 1
    } while (acknowledged < 300 && !(await hasUnwritten()))
    await server.kill()
    await server.restart()
    expect(await redisCommand(server.port, 'GET', 'count')).toBe(String(acknowledged))
  })

  test('paused, it takes connections and does not answer; resumed, it does what it was sent', async () => {
    const server = await startRedis()
    await server.pause()
    await expect(redisCommand(server.port, 'INCR', 'count')).rejects.toThrow('no answer')
    server.resume()
    expect(await redisCommand(server.port, 'INCR', 'count')).toBe(2)
  })

  test('what it wrote to its log can be kept after it has stopped', async () => {
    const server = await startRedis()
    await server.stop()
    const folder = keepEngineLogs('kept: a test') ?? ''
    onTestFinished(() => rmSync(folder, { recursive: true }))
    expect(folder).toMatch(/kept-a-test-/)
    const kept = readdirSync(folder).map((file) => readFileSync(join(folder, file), 'utf8'))
    expect(kept.join()).toContain(`port=${server.port}`)
  })

  test('one that cannot start says why', async () => {
    await expect(redisServer({ settings: { 'no-such-setting': '1' } })).rejects.toThrow(
      /did not start.*no-such-setting/s,
    )
  })

  test('a cut connection is refused until it heals; a held reply arrives late', async () => {
    const server = await startRedis()
    const proxy = await cutter(server.url)
    onTestFinished(() => proxy.close())
    proxy.cut()
    await expect(redisCommand(proxy.port, 'PING')).rejects.toThrow()
    proxy.heal()
    expect(await redisCommand(proxy.port, 'PING')).toBe('PONG')

    proxy.hold('replies')
    const late = redisCommand(proxy.port, 'INCR', 'count')
    await expect.poll(() => redisCommand(server.port, 'GET', 'count')).toBe('1')
    proxy.heal()
    expect(await late).toBe(1)
  })

  test('a command can be done although its client hears only a reset', async () => {
    const server = await startRedis()
    const proxy = await cutter(server.url)
    onTestFinished(() => proxy.close())
    proxy.hold('replies')
    const outcome = redisCommand(proxy.port, 'SET', 'paid', 'yes').catch((error) => error.code)
    await expect.poll(() => redisCommand(server.port, 'GET', 'paid')).toBe('yes')
    proxy.reset()
    expect(await outcome).toBe('ECONNRESET')
  })

  test('a delay holds for each way', async () => {
    const server = await startRedis()
    const proxy = await cutter(server.url)
    onTestFinished(() => proxy.close())
    proxy.delay(60)
    const startedMs = performance.now()
    await redisCommand(proxy.port, 'PING')
    expect(performance.now() - startedMs).toBeGreaterThan(118)
  })
})

engineSuite('redis', 'Redis with Sentinels', () => {
  test('fails over twice, and a replicated write survives both', async () => {
    const group = await redisSentinel()
    onTestFinished(() => group.stop())
    const first = await group.primary()
    const write = [
      ['SET', 'paid', 'yes'],
      ['WAIT', '2', '5000'],
    ]
    expect(await redisCommands(first.port, ...write)).toEqual(['OK', 2])

    const { old, primary: second } = await group.failOver()
    expect(old).toBe(first)
    expect(await redisCommand(second.port, 'GET', 'paid')).toBe('yes')
    await old.restart()

    const { old: paused, primary: third } = await group.failOver('pause')
    expect(paused).toBe(second)
    expect(await redisCommand(third.port, 'GET', 'paid')).toBe('yes')
    paused.resume()
  })
})
