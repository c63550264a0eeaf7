/**
 * One machine of the scenario: who it is, by what its disk says; a host for as long as it runs; clients who
 * work on it; and an operator who acts while it leads.
 */

import { isHoldfastError, outcomeOf } from '../../../src/core/errors/errors.ts'
import { type Observer, silentObserver } from '../../../src/core/observability/observer.ts'
import { startRaftHost } from '../../../src/core/protocols/hosts/raft/raft-host.ts'
import type { MemberId } from '../../../src/core/protocols/raft/log/entry.ts'
import type { Disk } from '../../../src/core/runtime/disk.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { decodeReply, encodeCommand, type KvInput, kvMachine } from './kv-machine.sim.ts'
import type { RunningMember, ScenarioContext } from './raft-contract.sim.ts'
import { operate } from './raft-operator.sim.ts'

export const timing = { electionMs: 150, heartbeatMs: 40 } as const

/** What may be wrong for a while; all else is a bug. */
function isBadLuck(error: unknown): boolean {
  return isHoldfastError(error) && error.outcome !== 'invalid'
}

export async function memberProgram(
  context: ScenarioContext,
  name: string,
  real: Runtime,
): Promise<void> {
  const runtime = context.bug.runtime?.(real) ?? real
  let refusedName = false
  for (;;) {
    try {
      const id = await identity(context, name, runtime, refusedName)
      refusedName = (await runIncarnation(context, name, id, runtime)) === 'removed'
    } catch (error) {
      if (!isBadLuck(error)) throw error
    }
    await sleep(runtime.timers, 30)
  }
}

/** From the start of a host to its stop. */
async function runIncarnation(
  context: ScenarioContext,
  name: string,
  id: MemberId,
  runtime: Runtime,
): Promise<'removed' | 'stopped'> {
  const { world, bug, founders } = context
  const made = kvMachine((message) => world.fail('misfed', `${id}: ${message}`))
  const machine = bug.machine?.(made) ?? made
  const isFounder = founders.includes(id)
  const hasTls = world.seed % 8 === 5
  const host = await startRaftHost(
    {
      runtime,
      id,
      clusterId: 'trial',
      folder: `/member-${id}`,
      listen: '0.0.0.0:7000',
      bootstrap: {
        voters: isFounder ? founders : [],
        outgoing: [],
        learners: [],
        addresses: isFounder
          ? Object.fromEntries(founders.map((founder) => [founder, `${founder}:7000`]))
          : {},
        retired: [],
      },
      machine,
      observer: reaching(world),
      raft: { ...timing, leaseDrift: 0.02 },
      snapshotEveryEntries: 15,
      keepEntries: 4,
      segmentBytes: 8_192,
      ...(hasTls ? { secrets: [new Uint8Array(32).fill(1)] } : {}),
    },
    { trustsNetwork: true, ...bug.parts, watch: context.watch },
  )
  context.live.set(name, { id, host, machine })
  const member: RunningMember = { context, runtime, id, host, machine, running: () => running }
  let running = true
  const ended = host.stopped.then((reason) => {
    running = false
    return reason
  })
  const work = [client(member, 0), client(member, 1), operate(member)]
  const reason = await ended
  await Promise.all(work)
  context.live.delete(name)
  if (reason.kind === 'fault') world.fail('fault', `${id}: ${reason.error.stack}`)
  if (reason.kind === 'disk') world.reached('a member stopped because of its disk')
  return reason.kind === 'removed' ? 'removed' : 'stopped'
}

/**
 * The id that the machine's disk remembers. A machine whose disk was lost, or whose member was removed,
 * comes back as a new member: that is the operator's part of the bargain.
 */
async function identity(
  context: ScenarioContext,
  name: string,
  { disk, random }: Runtime,
  isOver: boolean,
): Promise<MemberId> {
  const kept = await readText(disk, '/whoami')
  if (kept !== undefined && !isOver) return kept
  const isFirst = context.founders.includes(name) && !context.begun.has(name)
  const again = context.bug.sameName === true && kept === undefined
  const id = isFirst || again ? name : `${name}-${random.id('trial').slice(0, 6)}`
  const file = await disk.open('/whoami.new', 'create')
  await file.truncate(0)
  await file.writeAt(0, new TextEncoder().encode(id))
  await file.sync()
  await file.close()
  await disk.rename('/whoami.new', '/whoami')
  await disk.syncDirectory('/')
  context.begun.add(name)
  return id
}

async function readText(disk: Disk, path: string): Promise<string | undefined> {
  if (!(await disk.list('/')).includes(path.slice(1))) return undefined
  const file = await disk.open(path, 'read')
  const bytes = await file.readAt(0, 100)
  await file.close()
  return bytes.length === 0 ? undefined : new TextDecoder().decode(bytes)
}

/** One operation after the other, each with a number of its own. */
async function client(member: RunningMember, number: number): Promise<void> {
  const { context, runtime } = member
  const upTo = (limit: number): number =>
    Math.floor(runtime.random.fraction(`client-${number}`) * limit)
  const session = runtime.random.id(`client-${number}`).slice(0, 8)
  let sequence = 0
  while (member.running() && context.phase !== 'quiet') {
    await sleep(runtime.timers, 10 + upTo(context.phase === 'working' ? 160 : 40))
    if (!member.running()) return
    const key = `k${upTo(3)}`
    const value = `${session}${sequence}`
    const dice = upTo(100)
    if (dice < 45) {
      await get(member, { type: 'get', key, by: dice < 15 ? 'lease' : 'quorum' })
      continue
    }
    sequence += 1
    if (dice < 70) await write(member, { type: 'put', key, value }, session, sequence)
    else if (dice < 85) {
      const short = String.fromCharCode(97 + upTo(26))
      await write(member, { type: 'append', key, value: short }, session, sequence)
    } else {
      const from = member.machine.read(key)
      await write(member, { type: 'cas', key, from, value }, session, sequence)
    }
  }
}

function served({ context, id }: RunningMember): void {
  context.served.set(id, (context.served.get(id) ?? 0) + 1)
}

async function get(
  member: RunningMember,
  input: Extract<KvInput, { readonly type: 'get' }>,
): Promise<void> {
  const { context, host, machine } = member
  const call = context.history.call(input)
  try {
    await host.readBarrier(input.by, { timeoutMs: 400 })
    call.returned(machine.read(input.key))
    served(member)
    if (input.by === 'lease') context.world.reached('a read under the lease')
  } catch (error) {
    if (!isBadLuck(error)) throw error
    call.failed()
  }
}

async function write(
  member: RunningMember,
  input: KvInput,
  session: string,
  sequence: number,
): Promise<void> {
  const { context, runtime, host } = member
  const { world } = context
  const call = context.history.call(input)
  const command = encodeCommand({ session, sequence, lowest: sequence, input })
  let doubt = false
  for (let attempt = 0; attempt < 3 && member.running(); attempt += 1) {
    try {
      const result = decodeReply(await host.propose(command, { timeoutMs: 300 }))
      if (result === 'over') return
      call.returned(input.type === 'cas' ? result : true)
      served(member)
      if (doubt) world.reached('a doubt was cleared')
      return
    } catch (error) {
      if (!isBadLuck(error)) throw error
      if (outcomeOf(error) === 'unknown') {
        world.reached('an outcome was unknown')
        doubt = context.bug.forgetsDoubt !== true
      } else world.reached('a command was refused')
    }
    await sleep(runtime.timers, 20)
  }
  // What was refused each time never happened; what was once in doubt may still.
  if (!doubt) call.failed()
}

const events: Readonly<Record<string, string>> = {
  raftSnapshotSaved: 'a snapshot was saved',
  raftSnapshotInstalled: 'a snapshot was installed',
  raftSnapshotNotReceived: 'a snapshot was cut off',
  raftDiskFailed: 'a disk failed',
}

/** What members report, as labels. */
function reaching(world: World): Observer {
  return {
    event(name) {
      const label = events[name]
      if (label !== undefined) world.reached(label)
    },
    count() {},
    measure() {},
    span: silentObserver.span,
    snapshot: () => () => {},
    command: () => () => {},
  }
}
