/**
 * A run under faults: messages pass through consumers that are killed and stopped, and through a restart of the broker.
 * `checkDelivery` checks the effects in the user's table.
 */
import type { ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as passMs } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import type { EngineServer } from '../../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../../src/core/errors/errors.ts'
import { checkDelivery, type Sent } from '../../../../src/testing/verification/checks/delivery.ts'
import type { Broker, Kind } from './brokers.mjs'
import { childProcess, type Fixture, orders, patience } from './fixture.ts'

export type Fault = 'kill-before-commit' | 'kill-after-commit' | 'stop'

export interface Run {
  readonly broker: Broker
  readonly kind: Kind
  readonly messages: number
  readonly consumers: number
  /** Spread evenly over the messages. */
  readonly faults: readonly Fault[]
  /** Killed and restarted when half of the messages are sent. */
  readonly restarts?: EngineServer | undefined
  readonly acknowledgesEarly?: boolean
}

const keys = 50
/** Senders wait for the consumers, so that both are at work when the broker dies. */
const aheadMax = 200
/** All processes of a machine share this clock. */
const nowUs = (): number => Number(process.hrtime.bigint() / 1_000n)
const rowsIn = async ({ ask }: Fixture, table: string): Promise<number> =>
  Number((await ask(`SELECT count(*) AS n FROM ${table}`))[0]?.n)

/** Replaces the consumers that die and resumes those that stop. @returns how many are stopped now. */
function supervise(fixture: Fixture, run: Run): () => number {
  const { broker, kind, acknowledgesEarly } = run
  const alive = new Set<ChildProcess>()
  let stopped = 0
  async function resumeLater(child: ChildProcess, id: string): Promise<void> {
    stopped += 1
    await passMs(broker.ttlMs * 1.5)
    // Until another has done its work. Nobody can, if it was stopped with the write lock of a SQLite file.
    for (let waits = 0; waits < 25 && alive.has(child); waits += 1) {
      if ((await rowsIn(fixture, `effect WHERE id = '${id}'`)) > 0) break
      await passMs(broker.ttlMs / 10)
    }
    child.kill('SIGCONT')
    stopped -= 1
  }
  function start(): void {
    const child = childProcess('consumer', { address: fixture.address, kind, acknowledgesEarly })
    alive.add(child)
    createInterface({ input: child.stdout }).on('line', (id) => void resumeLater(child, id))
    child.once('exit', () => alive.delete(child) && start())
  }
  onTestFinished(() => {
    for (const child of alive) child.kill('SIGKILL')
    alive.clear()
  })
  for (let started = 0; started < run.consumers; started += 1) start()
  return () => stopped
}

/** One sender for each key repeats its message until the broker has confirmed it. */
async function sendAll(fixture: Fixture, run: Run): Promise<readonly Sent[]> {
  const { broker, kind, messages, faults, restarts } = run
  const { sink } = orders(fixture.node, kind)
  const faultEvery = Math.floor(messages / (faults.length + 1))
  const sends: Sent[] = []
  let next = 0
  async function send(key: string, number: number): Promise<void> {
    const id = `order-${number}`
    const options = broker.carries[kind] === 'ordered' ? { id, key } : { id }
    const payload = faults[number / faultEvery - 1] ?? 'plain'
    const calledAt = nowUs()
    const pause = (error: unknown) =>
      outcomeOf(error) === 'invalid' ? Promise.reject(error) : passMs(200)
    while ((await sink.send(payload, options).catch(pause)) === undefined);
    sends.push({ ...options, calledAt, returnedAt: nowUs(), outcome: 'sent' })
  }
  async function sendKey(key: string): Promise<void> {
    while (next < messages) {
      const number = next++
      if (number === messages / 2) await restarts?.kill().then(() => restarts.restart())
      while (number - (await rowsIn(fixture, 'effect')) > aheadMax) await passMs(50)
      await send(key, number)
    }
  }
  await Promise.all(Array.from({ length: keys }, (_, key) => sendKey(`key-${key}`)))
  return sends
}

/** @returns the verdict, and how many repeats the inbox has refused. */
export async function runUnderFaults(fixture: Fixture, run: Run) {
  const { node, ask } = fixture
  for (const table of ['effect (id, at)', 'repeat (id, at)', 'struck (id PRIMARY KEY)']) {
    await ask(`CREATE TABLE ${table}`)
  }
  const { source } = orders(node, run.kind)
  await node.start()
  const stopped = supervise(fixture, run)
  const sends = await sendAll(fixture, run)
  await expect.poll(() => rowsIn(fixture, 'struck'), patience).toBe(run.faults.length)
  // Some brokers do not count what other processes have in flight. So missing effects get time after the last count.
  let busyAtUs = nowUs()
  async function isDrained(): Promise<boolean> {
    const { waiting, inFlight } = { inFlight: 0, ...(await source.stats()) }
    const isBusy = waiting + inFlight + stopped() > 0
    if (isBusy) busyAtUs = nowUs()
    const isWhole = (await rowsIn(fixture, 'effect')) >= run.messages
    return !isBusy && (isWhole || run.acknowledgesEarly || nowUs() - busyAtUs > 30_000_000)
  }
  await expect.poll(isDrained, patience).toBe(true)
  const rows = await ask('SELECT id, at FROM effect ORDER BY rowid')
  const effects = rows.map(({ id, at }) => ({ id: String(id), at: Number(at) }))
  const report = checkDelivery(sends, effects, { drained: true, ordered: true, once: true })
  return { report, repeats: await rowsIn(fixture, 'repeat') }
}
