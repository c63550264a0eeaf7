/**
 * The holder of a lease runs the directory. The read leases that it grants end no later than its own lease, which it releases
 * only after they have ended. The next directory can therefore start immediately with no state. In a graceful shutdown, the
 * holder first tries to hand over its state and lease.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import type { LeaseStore } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { type HeldLease, leaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { runWithLease } from '../../../core/primitives/lease/leased-loop.ts'
import type { MachineHost } from '../../../core/primitives/peers/machine-host.ts'
import type { Peers } from '../../../core/primitives/peers/types.ts'
import { MesiDirectory } from '../../../core/protocols/mesi/directory.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { createHandover, type DirectorySnapshot } from './handover.ts'
import type { MesiProcess, ProcessMessage } from './process.ts'
import { createTransferableLease } from './transferable-lease.ts'

export interface ElectionOptions<Value> {
  readonly name: string
  readonly ttlMs: number
  readonly linesMax: number
  readonly store: LeaseStore
  readonly host: MachineHost<MesiProcess<Value>, ProcessMessage<Value>>
  readonly stopped: AbortSignal
  /** When the connections close, once `stopped` has aborted. */
  readonly leftByMs: () => number
}

const revokeEveryMs = 20

export function otherAddresses(peers: Peers<never>): readonly string[] {
  const all = [...peers.current(), ...peers.namesakes()].map(({ address }) => address)
  return all.filter((address) => address !== peers.self.address)
}

/** Runs until `stopped` aborts. Never rejects. */
export async function runDirectoryElection<Value>(
  { runtime, observer }: HoldfastNode,
  { name, ttlMs, linesMax, store, host, stopped, leftByMs }: ElectionOptions<Value>,
): Promise<void> {
  const { timers, clock, random } = runtime
  const lease = createTransferableLease<DirectorySnapshot<Value>>(store)
  const leases = leaseHolder(runtime, lease.store, { ttlMs, observer })
  const { peers } = host
  const others = (): readonly string[] => otherAddresses(peers)
  // A lease that belongs to a session cannot pass to another process.
  host.machine.handover =
    store.capabilities.ttlScope === 'lease'
      ? createHandover(runtime, { peers, others, ttlMs, stopped, inherit: lease.inherit })
      : undefined
  const elections = trackOutage(
    { runtime, observer },
    {
      task: `directory election of cache "${name}"`,
      fields: { cache: name },
      failedEvent: 'cacheDirectoryNotElected',
      signal: stopped,
    },
  )
  const leaseMs = ttlMs / 3

  /**
   * Runs the directory until the lease is lost or this process stops. It then hands over, or else revokes the read
   * leases.
   */
  async function runDirectory(held: HeldLease): Promise<void> {
    // Such an engine frees a lease as soon as its holder's connection ends, while read leases may still run.
    if (store.capabilities.ttlScope === 'session') await sleep(timers, leaseMs, { signal: stopped })
    const retryMs = Math.min(200, leaseMs / 4)
    const { state, offsetMs = 0 } = lease.takeState() ?? {}
    const epoch = random.id('mesi-epoch').slice(0, 16)
    const directory = new MesiDirectory<Value>({ epoch, leaseMs, retryMs, linesMax }, state)
    const role = { directory, offsetMs, remainingMs: () => held.remainingMs() }
    elections.recovered()
    observer.event('cacheDirectoryBegan', { cache: name, lines: directory.state.lines.size })
    host.run((machine, nowMs) => {
      machine.role = role
      directory.announce()
      if (!stopped.aborted) machine.cache.setCandidates(nowMs, [peers.self.address, ...others()])
    })
    const lost = notifier(timers)
    held.signal.addEventListener('abort', lost.notify)
    if (held.isHeld()) await lost.wait({ signal: stopped, background: true })
    if (held.isHeld() && (await handOver({ state: directory.state, offsetMs }))) return
    // A handover that has failed may have frozen the directory, which must run again to revoke.
    host.machine.role = role
    while (clock.monotonicMs() + offsetMs < directory.leasedUntilMs()) {
      host.run(() => directory.close())
      await sleep(timers, revokeEveryMs, { background: true })
    }
    host.machine.role = undefined
    lease.allowRelease()
  }

  /** It takes at most half of the time that is left. The rest is for revoking the read leases if it fails. */
  async function handOver(inheritance: DirectorySnapshot<Value>): Promise<boolean | undefined> {
    const isDone = await host.machine.handover?.send({
      untilMs: (clock.monotonicMs() + leftByMs()) / 2,
      freeze() {
        host.machine.role = undefined
        return inheritance
      },
      giveLease: lease.transfer,
    })
    if (!isDone && others().length > 0) observer.event('cacheDirectoryDropped', { cache: name })
    return isDone
  }

  await runWithLease(runtime, {
    leases,
    signal: stopped,
    name: `cache-directory/${name}`,
    label: 'mesi-election',
    retryMsMax: ttlMs,
    work: (_isHeld, _progressed, held) => runDirectory(held),
    onError: (error) => elections.failed(error),
  })
  await leases.close(new ClosedError(`the cache "${name}" was stopped`))
}
