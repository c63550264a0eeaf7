/**
 * Random runs of the pure keyspace machine: calls under splits, delays, crashes and lost disks, and then a healed
 * network. The history must keep its consistency, all copies must converge, and every tombstone must go.
 */
import type { CallResult, Request } from '../../../src/core/protocols/keyspace/types.ts'
import { covers } from '../../../src/core/protocols/keyspace/vector.ts'
import {
  nextRandom,
  seedRandom,
  toFraction,
} from '../../../src/core/protocols/raft/seeded-random.ts'
import { checkConvergence } from '../../../src/testing/verification/checks/convergence.ts'
import {
  causalViolation,
  linearizabilityViolation,
  type RecordedCall,
  sessionViolation,
} from './checkers.sim.ts'
import { type Group, groupOf, type Participant } from './group.sim.ts'

/** `mixed`: causal and linearizable calls on the same keys. `siblings`: each write adds to what it has read. */
const kinds = [
  'linearizable',
  'serial',
  'causal',
  'mixed',
  'session',
  'eventual',
  'siblings',
] as const
type Kind = (typeof kinds)[number]
type Below = (bound: number) => number

export interface RunResult {
  readonly broken: string | undefined
  /** The kind, the faults, and the status of each call. */
  readonly reached: readonly string[]
}

/** Only these promise something about a lost disk, and only their checkers can tell one delete from another. */
const isHarsh = (kind: Kind): boolean =>
  kind === 'linearizable' || kind === 'serial' || kind === 'eventual'

/** @param steps each is a call or a fault. */
export function runRandomly(seed: number, steps: number = seed % 200 === 0 ? 150 : 8): RunResult {
  let random = seedRandom(seed)
  const below: Below = (bound) => {
    random = nextRandom(random)
    return Math.floor(toFraction(random) * bound)
  }
  const kind = kinds[seed % kinds.length] as Kind
  const members = ['a', 'b', 'c', 'd', 'e'].slice(0, [2, 2, 4, 5][below(24)] ?? 3)
  const keepsSiblings = kind === 'siblings' || (isHarsh(kind) && below(2) === 0)
  const pageSize = below(4) === 0 ? 1 : 10_000
  const group = groupOf({ members, keepsSiblings, pageSize }, ['p', 'q'], below)
  const copies = group.participants.slice(0, members.length)
  const { calls, call, ranks } = workload(group, kind, below)
  const reached: string[] = [kind]
  group.lossPercent = below(3) * 4
  const faultEvery = steps > 20 && below(2) === 0 ? 20 : 4
  for (let step = 0; step < steps; step += 1) {
    const who = group.participants[below(group.participants.length)] as Participant
    const mayWipe =
      isHarsh(kind) && copies.includes(who) && copies.every((one) => one.header?.isReady)
    if (below(faultEvery) === 0) reached.push(strike(group, who, mayWipe, below))
    else if (who.calls.size === 0 || isHarsh(kind)) call(who)
    if (!isHarsh(kind) && steps > 20) roam(group, call, below)
    group.pass(below(12))
  }
  if (!heal(group, copies)) return { broken: `${kind}: the group does not come to rest`, reached }
  if (group.relapses > 0) return { broken: `${kind}: a sound disk had to recover`, reached }
  for (const { status } of calls) reached.push(status)
  const broken = divergence(kind, copies, calls) ?? violation(kind, calls, ranks)
  return { broken: broken && `${kind}: ${broken}`, reached }
}

/** A busy client that changes sides: only its session keeps it from older copies. */
function roam(group: Group, call: (who: Participant) => void, below: Below): void {
  const client = group.participants.at(-1) as Participant
  if (client.calls.size > 0) return
  if (below(4) === 0) client.side = 1 - client.side
  call(client)
}

function strike(group: Group, who: Participant, mayWipe: boolean, below: Below): string {
  const choice = below(8)
  if (choice < 4) {
    for (const one of group.participants) one.side = choice === 0 ? 0 : below(2)
    return choice === 0 ? 'heal' : 'split'
  }
  if (choice === 4) {
    who.lagMs = who.lagMs > 0 ? 0 : below(80)
    return 'lag'
  }
  const wipes = choice > 5 && mayWipe
  if (wipes) group.wipe(who)
  else group.restart(who)
  return wipes ? 'wipe' : 'crash'
}

function workload(group: Group, kind: Kind, below: Below) {
  const calls: RecordedCall[] = []
  // With few keys a client has seen each of them lately, and order across keys is hardly tried.
  const keys = kind === 'causal' ? 2 + below(15) : 1 + below(3)
  const ranks = new Map<string | null, number>()
  let moments = 0
  group.stored = ({ entries }) => {
    for (const [, versions] of kind === 'session' ? entries : [])
      for (const { value, time, member } of versions) ranks.set(value, time * 8 + member)
  }

  /** For a value that was replaced before any disk had it. */
  function rankByPosition(value: string | null, { position }: CallResult): void {
    const time = Math.max(...position)
    if (value !== null && !ranks.has(value)) ranks.set(value, time * 8 + position.lastIndexOf(time))
  }

  function record(who: Participant, request: Request, then?: (reply: CallResult) => void): void {
    const { key, value, expected } = request
    const call: RecordedCall = {
      process: who.incarnation,
      key,
      value,
      expected,
      calledAt: ++moments,
      returnedAt: Infinity,
      status: 'unknown',
      read: null,
    }
    calls.push(call)
    group.request(who, request, (reply) => {
      if (reply === undefined) return
      call.returnedAt = ++moments
      call.status = reply.status
      call.read = reply.values.join() || null
      if (reply.status !== 'ok') return
      if (kind === 'session') rankByPosition(value ?? call.read, reply)
      then?.(reply)
    })
  }

  function call(who: Participant): void {
    const key = 'zyxwvutsrqponmlk'.charAt(below(keys))
    const tag = `${key}${++moments}`
    const value = isHarsh(kind) && below(4) === 0 ? null : tag
    if (kind === 'siblings') {
      record(who, { key, consistency: 'eventual' }, ({ values, position }) => {
        const value = [...new Set([tag, ...values].join().split(','))].join()
        record(who, { key, consistency: 'eventual', value, atLeast: position, replaces: position })
      })
    } else if (kind === 'serial' && below(3) === 0) {
      record(who, { key, consistency: kind }, (reply) =>
        record(who, { key, consistency: kind, value, tag, expected: reply.tag ?? null }),
      )
    } else {
      const mixed = below(3) === 0 ? 'linearizable' : 'causal'
      const consistency = kind === 'mixed' ? mixed : kind
      record(who, below(2) === 0 ? { key, consistency } : { key, consistency, value, tag })
    }
  }
  return { calls, call, ranks }
}

function heal(group: Group, copies: readonly Participant[]): boolean {
  group.lossPercent = 0
  for (const one of group.participants) {
    one.side = 0
    one.lagMs = 0
  }
  for (let round = 0; round < 200; round += 1) {
    group.pass(10)
    if (group.participants.some(({ calls }) => calls.size > 0)) continue
    const all = copies.map(({ machine }) => machine.status())
    const isLevel = all.every(({ vector }) => all.every((other) => covers(vector, other.vector)))
    if (isLevel && all.every(({ isReady, tombstones }) => isReady && tombstones === 0)) return true
  }
  return false
}

/** Also adds what the copies hold at the end to the history, as last reads. */
function divergence(kind: Kind, copies: readonly Participant[], calls: RecordedCall[]) {
  const views = copies.map(({ name, machine }) => ({ name, values: machine.view().values }))
  const elements = (values: readonly (string | null | undefined)[]) =>
    values.join().split(',').filter(Boolean)
  const written = (...wanted: string[]) =>
    elements(calls.filter(({ status }) => wanted.includes(status)).map(({ value }) => value))
  const report = checkConvergence(
    views.map(({ name, values }) => ({ name, holds: elements(Object.values(values).map(String)) })),
    { attempted: written('ok', 'unknown'), acknowledged: kind === 'siblings' ? written('ok') : [] },
  )
  for (const key of new Set(calls.map((call) => call.key))) {
    const read = views[0]?.values[key]?.join() ?? null
    calls.push({ process: 'last', key, calledAt: 1e9, returnedAt: 1e9, status: 'ok', read })
  }
  return report.findings[0]?.words
}

function violation(kind: Kind, calls: RecordedCall[], ranks: Map<string | null, number>) {
  if (kind === 'linearizable' || kind === 'serial') return linearizabilityViolation(calls)
  if (kind === 'causal' || kind === 'mixed') return causalViolation(calls)
  return kind === 'session' ? sessionViolation(calls, ranks) : undefined
}
