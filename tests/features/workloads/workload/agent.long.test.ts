/** `holdfast agent` as real processes on real engines: agents are killed and paused, and so is the store. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { holdfast } from 'holdfast'
import { type Workload, workload } from 'holdfast/compute'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { engineSuiteWith, postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { describe, expect, it, type TestContext } from 'vitest'
import { isAlive, until } from './processes.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function fixture(engine: 'redis' | 'postgres', { onTestFinished }: TestContext) {
  const server = await (engine === 'redis' ? redisServer() : postgresServer())
  onTestFinished(() => server.stop())
  const client =
    engine === 'redis' ? new Redis(server.url) : new Pool({ connectionString: server.url })
  onTestFinished(() => (client instanceof Redis ? client.disconnect() : client.end()))
  const otherwise =
    client instanceof Redis
      ? redis(client.on('error', () => {}))
      : postgres(client.on('error', () => {}))
  const node = holdfast({ namespace: 'live', otherwise, observe: [] })
  onTestFinished(() => node.stop())
  function startAgent(name: string) {
    const options = `--namespace live --name ${name} --ttl-ms 2000 --labels zone=one --engine tests/features/workloads/workload/engine.live-child.mjs`
    const child = spawn(
      process.execPath,
      ['dist/tools/cli/main.js', 'agent', '--allow', 'sleep *', ...options.split(' ')],
      {
        env: { ...process.env, ENGINE_URL: server.url },
        stdio: 'ignore',
      },
    )
    onTestFinished(() => void child.kill('SIGKILL'))
    return child
  }
  const options = { command: ['sleep', '600'], copies: 1, needs: { labels: { zone: 'one' } } }
  const [free, fenced] = [
    workload(node, 'free', options),
    workload(node, 'fenced', { ...options, fence: true }),
  ]
  await node.start()
  return { server, startAgent, free, fenced }
}

/** Waits for a living copy there. */
async function pidOn(agent: string, { status }: Workload): Promise<number | undefined> {
  let pid: number | undefined
  await until(async () => {
    pid = (await status()).copies.find((copy) => copy.agent === agent && isAlive(copy.pid))?.pid
    return pid
  })
  return pid
}

engineSuite('redis', 'agents on Redis', () => {
  it('HL-3: a paused agent loses its fenced copy, and no copy outlives an agent that is killed', async (context) => {
    const { startAgent, free, fenced } = await fixture('redis', context)
    const first = startAgent('a')
    const [oldFree, oldFenced] = [await pidOn('a', free), await pidOn('a', fenced)]
    first.kill('SIGSTOP')
    const second = startAgent('b')
    const pids = [await pidOn('b', free), await pidOn('b', fenced)]
    await until(() => !isAlive(oldFenced))
    expect(isAlive(oldFree)).toBe(true)

    second.kill('SIGKILL')
    await until(() => !pids.some(isAlive))
    first.kill('SIGCONT')
    await until(() => !isAlive(oldFree))
    await pidOn('a', fenced)
  })
})

engineSuite('postgres', 'agents on Postgres', () => {
  it('HL-1: an outage of the store ends only fenced copies, and SIGTERM drains the agent', async (context) => {
    const { server, startAgent, free, fenced } = await fixture('postgres', context)
    const agent = startAgent('a')
    const [freePid, fencedPid] = [await pidOn('a', free), await pidOn('a', fenced)]
    await server.kill()
    await until(() => !isAlive(fencedPid))
    expect(isAlive(freePid)).toBe(true)
    await server.restart()
    const pids = [await pidOn('a', fenced), await pidOn('a', free)]
    expect(pids).toContain(freePid)

    agent.kill('SIGTERM')
    expect(await once(agent, 'exit')).toEqual([0, null])
    expect(pids.filter(isAlive)).toEqual([])
  })
})
