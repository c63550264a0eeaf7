/**
 * Locks under test, several at a time. Two flows in each of three processes move money between four
 * accounts. A transfer locks both accounts, reads both, thinks, and writes both as plain values, so any
 * overlap loses money or makes some. Processes are killed and stopped, the machine loses power, hints get
 * lost and the disk is slow.
 *
 * The checkers:
 *   two-flows   While one flow's `isHeld()` is true, no other flow has been given a larger token for the
 *               same account, in the same process or another.
 *   money       At any time the sum of all accounts is what it was.
 *   freed-early Leaving an inner entry does not end the outer one.
 *   no-progress Nobody waits for ever: after healing, transfers go on between all pairs (no deadlock).
 */

import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Runtime, type SqlFile, type SqlRow, sleep } from '../../../src/api/runtime.ts'
import { ClosedError } from '../../../src/core/errors/errors.ts'
import { acceptFence, fenceTable } from '../../../src/features/coordination/lock/fence.ts'
import type { Held } from '../../../src/features/coordination/lock/held.ts'
import type { HeldTogether } from '../../../src/features/coordination/lock/held-together.ts'
import { type Lock, lock } from '../../../src/features/coordination/lock/lock.ts'
import { holdfast } from '../../../src/node/index.ts'
import type { Process, World } from '../../../src/testing/simulator/world.ts'
import { attempt, untilSuccess } from '../retries.sim.ts'

export type AcquireAll = (
  accounts: Lock,
  keys: readonly string[],
  runtime: Runtime,
) => Promise<Pick<HeldTogether, 'held' | 'release'>>

export interface LockScenarioOptions {
  /** A bug to plant: another way to lock several keys. */
  readonly acquireAll?: AcquireAll
  /** A bug to plant: the accounts do not look at tokens. */
  readonly noFence?: boolean
}

const ttlMs = 1_200
const accounts = ['a', 'b', 'c', 'd'] as const
const initial = 100
const transfersMin = 8

const bankTables = `
  CREATE TABLE account (name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
  INSERT INTO account VALUES ('a', 100), ('b', 100), ('c', 100), ('d', 100);
  CREATE TABLE transfer (place INTEGER PRIMARY KEY, pair TEXT NOT NULL);
`

export function lockScenario(options: LockScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    const checker = flowsChecker(world)
    for (const name of ['teller-1', 'teller-2', 'teller-3']) {
      const process: Process = machine.process(name, (runtime) => {
        checker.restarted(name, process)
        const granted = (held: Held): void => checker.granted(name, held)
        return teller({ world, runtime, options, granted })
      })
    }
    const verify = async (runtime: Runtime): Promise<void> => {
      const bank = await openBank(runtime)
      const transfers = () => rows(bank, 'SELECT pair FROM transfer ORDER BY place')
      const before = (await transfers()).length
      for (;;) {
        const since = (await transfers()).slice(before)
        if (since.length >= transfersMin) break
        await sleep(runtime.timers, 500)
      }
      const balances = await rows(bank, 'SELECT balance FROM account ORDER BY name')
      const sum = balances.reduce((total, { balance }) => total + Number(balance), 0)
      const expected = initial * accounts.length
      if (sum !== expected) world.fail('money', `the accounts hold ${sum}, not ${expected}`)
    }
    world.afterHealing('the money is all there', verify, { machine: machine.name })
  }
}

interface Teller {
  readonly world: World
  readonly runtime: Runtime
  readonly options: LockScenarioOptions
  granted(held: Held): void
}

async function teller(context: Teller): Promise<void> {
  const { runtime } = context
  const otherwise = sqlite('/leases.db')
  const node = holdfast({ namespace: 'trial', otherwise, runtime, observe: [] })
  const locked = lock(node, 'account', { ttlMs })
  const bank = await untilSuccess(runtime, () => openBank(runtime))
  await Promise.all([flow(context, locked, bank), flow(context, locked, bank)])
}

async function flow(context: Teller, locked: Lock, bank: SqlFile): Promise<void> {
  const { runtime, options } = context
  const { acquireAll = (of, keys) => of.acquireAll(keys) } = options
  const upTo = (limit: number): number => Math.floor(runtime.random.fraction('flow') * limit)
  for (;;) {
    await sleep(runtime.timers, upTo(300))
    const source = accounts[upTo(4)] ?? 'a'
    const target = accounts[upTo(4)] ?? 'b'
    if (source === target) continue
    const both = await attempt(acquireAll(locked, [source, target], runtime))
    if (both === undefined) continue
    for (const one of both.held.values()) context.granted(one)
    await attempt(transfer(context, bank, both.held, { source, target, amount: 1 + upTo(10) }))
    await attempt(both.release())
  }
}

async function transfer(
  { world, runtime, options }: Teller,
  bank: SqlFile,
  held: HeldTogether['held'],
  order: { readonly source: string; readonly target: string; readonly amount: number },
): Promise<void> {
  const { source, target, amount } = order
  const guard = options.noFence
    ? []
    : Array.from(held.values(), ({ key, token }) => acceptFence('bank', key, token))
  const names = [source, target]
  const read = {
    sql: 'SELECT name, balance FROM account WHERE name IN (?1, ?2) ORDER BY name',
    parameters: names,
  }
  const seen = await bank.run({ statements: [...guard, read] })
  if (seen.refusedAt !== undefined) return world.reached('an old token was refused at reading')
  const balances = seen.results[guard.length]?.rows ?? []
  const balanceOf = (name: string): number =>
    Number(balances.find((row) => row.name === name)?.balance)
  for (const one of held.values()) await enterAgain(world, one)
  await sleep(runtime.timers, Math.floor(runtime.random.fraction('think') * ttlMs))
  // Nobody looks at the clock or the signal here: the fence alone must keep the money together.
  const set = 'UPDATE account SET balance = ?2 WHERE name = ?1'
  const written = await bank.run({
    statements: [
      ...guard,
      { sql: set, parameters: [source, balanceOf(source) - amount] },
      { sql: set, parameters: [target, balanceOf(target) + amount] },
      { sql: 'INSERT INTO transfer (pair) VALUES (?1)', parameters: [names.join('>')] },
    ],
  })
  if (written.refusedAt !== undefined) world.reached('an old token was refused at writing')
  else world.reached('money was moved')
}

async function enterAgain(world: World, outer: Held): Promise<void> {
  if (!outer.isHeld()) return
  const inner = outer.reenter()
  await inner.release()
  const { aborted, reason } = outer.signal
  if (aborted && reason instanceof ClosedError) {
    world.fail('freed-early', `${outer.key}/${outer.token} ended with an inner entry`)
  }
}

interface FlowsChecker {
  restarted(teller: string, process: Process): void
  granted(teller: string, right: Held): void
}

interface Believed {
  readonly teller: string
  readonly right: Held
}

function flowsChecker(world: World): FlowsChecker {
  const processes = new Map<string, Process>()
  const newest = new Map<string, bigint>()
  let believed: readonly Believed[] = []
  world.invariant('two-flows', () => {
    // What a dead process believed is of no consequence, also after it has started again.
    believed = believed.filter(({ teller, right }) => {
      return processes.get(teller)?.alive && right.isHeld()
    })
    for (const { teller, right } of believed) {
      if (right.token < (newest.get(right.key) ?? 0n)) {
        return `${teller} holds ${right.key}/${right.token}, but ${newest.get(right.key)} was given`
      }
    }
    return true
  })
  return {
    restarted(teller, process) {
      processes.set(teller, process)
      believed = believed.filter((entry) => entry.teller !== teller)
    },
    granted(teller, right) {
      const last = newest.get(right.key) ?? 0n
      // The first may have run out while its set waited for the second: then it was given on.
      if (right.token === last) world.fail('two-flows', `${right.key}/${last} was given twice`)
      if (right.token > last) newest.set(right.key, right.token)
      believed = [...believed, { teller, right }]
    },
  }
}

async function rows(bank: SqlFile, sql: string): Promise<readonly SqlRow[]> {
  const { results } = await bank.run({ mode: 'read', statements: [{ sql }] })
  return results[0]?.rows ?? []
}

function openBank(runtime: Runtime): Promise<SqlFile> {
  return runtime.sql.open({ path: '/bank.db', migrations: [fenceTable, bankTables] })
}
