/**
 * Hosts MESI in one process: turns requests into promises, runs for election as the directory, and publishes coherence
 * metrics. A request takes effect in this process, so a failed one is known to have had no effect.
 */
import {
  CapabilityMissingError,
  ClosedError,
  LimitExceededError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { LeaseStore } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hostMachine, type MachineHost } from '../../../core/primitives/peers/machine-host.ts'
import { type Change, MesiCache } from '../../../core/protocols/mesi/cache.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { type Subscribers, subscribers } from '../../../core/runtime/notifier.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { otherAddresses, runDirectoryElection } from './directory-election.ts'
import { MesiProcess, type ProcessEvent, type ProcessMessage } from './process.ts'

export interface MesiSettings {
  readonly name: string
  readonly ttlMs: number
  readonly timeoutMs: number
  /** The most cache lines in this process. The directory keeps ten times as many. */
  readonly linesMax: number
}

export interface MesiHost<Value> {
  /** Reads a line, or changes it. @returns what it holds afterwards. */
  request(key: string, change?: Change<Value>): Promise<Value | undefined>
  holds(key: string): boolean
  /** The directory's clock. */
  clockMs(): number
  /** Notified in the same step that changes a line or gives it up. */
  readonly changes: Subscribers<readonly string[] | 'all'>
  close(drainMs: number): Promise<void>
}

interface PendingRequest<Value> {
  resolve(value: Value | undefined): void
  fail(error: Error): void
  timer?: Timer
}

const pendingMax = 100_000
/**
 * The minimum time for the directory to hand over, or to revoke its read leases and release its own, however short `drainMs`
 * is. Otherwise the leases must expire.
 */
const handOverMs = 500
/** In characters. */
const writeBackSize = 1_048_576

export async function openMesiHost<Value>(
  node: HoldfastNode,
  settings: MesiSettings,
): Promise<MesiHost<Value>> {
  const { name, ttlMs, linesMax } = settings
  const { clock, random, timers } = node.runtime
  const store = await openLeaseStore(node, settings)
  const changes: MesiHost<Value>['changes'] = subscribers()
  const stopping = new AbortController()
  const counts = { transfers: 0, linesLost: 0 }
  const cache = new MesiCache<Value>({
    incarnation: random.id('mesi-cache'),
    candidates: [],
    linesMax,
    retryMs: Math.min(200, ttlMs / 12),
  })
  const requests = createRequestTable(node, settings, cache)

  function event(output: ProcessEvent<Value>): void {
    if (output.kind === 'answered') requests.answer(output.id, output.value)
    else if (output.kind === 'changed') changes.notify([output.key])
    else if (output.kind === 'cleared') changes.notify('all')
    else if (output.kind === 'transferred') {
      counts.transfers += 1
      node.observer.count('cacheLinesTransferred', { cache: name })
    } else if (output.linesLost > 0) {
      counts.linesLost += output.linesLost
      node.observer.event('cacheLinesLost', {
        cache: name,
        owner: output.cache,
        lines: output.linesLost,
      })
    }
  }

  const host = await hostMachine<MesiProcess<Value>, ProcessMessage<Value>, ProcessEvent<Value>>(
    node,
    {
      kind: 'mesi',
      name,
      transport: 'streams',
      addressing: 'address',
      event,
      listsNamesakes: true,
      create: () => new MesiProcess(cache),
      changed(_, peers, nowMs) {
        if (!stopping.signal.aborted)
          cache.setCandidates(
            nowMs,
            peers.map(({ address }) => address),
          )
      },
    },
  )
  let leftByMs = 0
  const election = runDirectoryElection(node, {
    name,
    ttlMs,
    store,
    host,
    linesMax: 10 * linesMax,
    stopped: stopping.signal,
    leftByMs: () => leftByMs,
  })
  const unpublish = node.observer.snapshot(`coherence/${name}`, () => {
    const { role, messages } = host.machine
    return { isDirectory: role !== undefined, lines: cache.state.lines.size, messages, ...counts }
  })
  return {
    changes,
    holds: (key) => cache.touch(clock.monotonicMs(), key),
    clockMs: () => cache.directoryMs(clock.monotonicMs()),
    request: (key, change) =>
      requests.add(key, (id) =>
        host.run((_, nowMs) =>
          change ? cache.update(nowMs, id, key, change) : cache.get(nowMs, id, key),
        ),
      ),
    async close(drainMs) {
      const untilMs = clock.monotonicMs() + drainMs
      unpublish()
      await requests.close(drainMs)
      // The last process has nobody to leave its lines to.
      const isLast = host.machine.role && otherAddresses(host.peers).length === 0
      if (!isLast) await writeBack(node, name, host, untilMs)
      host.run((_, nowMs) => cache.leave(nowMs))
      leftByMs = Math.max(untilMs, clock.monotonicMs() + handOverMs)
      stopping.abort()
      await settledWithin(timers, leftByMs - clock.monotonicMs(), election)
      await host.close()
    },
  }
}

/**
 * Writes back in batches that fit the send buffer, and waits for each to be confirmed. `leave` alone would send everything at
 * once.
 */
async function writeBack<Value>(
  { runtime: { clock, timers }, observer }: HoldfastNode,
  name: string,
  host: MachineHost<MesiProcess<Value>, ProcessMessage<Value>>,
  drainedAtMs: number,
): Promise<void> {
  const { cache } = host.machine
  const untilMs = Math.max(drainedAtMs, clock.monotonicMs() + handOverMs)
  const isWritingBack = (key: string): boolean => cache.state.lines.get(key)?.isWritingBack === true
  let batch: string[] = []
  // Without a lease, the directory is gone or out of reach.
  while (clock.monotonicMs() < Math.min(untilMs, cache.state.leasedUntilMs)) {
    if (!batch.some(isWritingBack)) {
      batch = []
      let size = 0
      for (const [key, value] of cache.unsaved()) {
        batch.push(key)
        size += key.length + 200 + (JSON.stringify(value)?.length ?? 0)
        if (size >= writeBackSize) break
      }
      if (batch.length === 0) return
      host.run((_, nowMs) => {
        for (const key of batch) cache.evict(nowMs, key)
      })
    }
    await sleep(timers, 2)
  }
  const lines = [...cache.unsaved()].length
  if (lines > 0) observer.event('cacheWriteBackCut', { cache: name, lines })
}

async function openLeaseStore(
  node: HoldfastNode,
  { name, ttlMs }: MesiSettings,
): Promise<LeaseStore> {
  const store = await node.port('leases')
  const { ttlMinMs, forgets } = store.capabilities
  requireInteger(`ttlMs of the cache "${name}"`, ttlMs, ttlMinMs, 600_000)
  if (forgets !== 'at-any-time') return store
  throw new CapabilityMissingError(
    `the cache "${name}" needs leases that are not evicted, or it could have two directories`,
  )
}

function createRequestTable<Value>(
  { runtime }: HoldfastNode,
  { name, timeoutMs }: MesiSettings,
  cache: MesiCache<Value>,
) {
  const pending = new Map<string, PendingRequest<Value>>()
  let count = 0
  let closed: Error | undefined

  function remove(id: string): PendingRequest<Value> | undefined {
    const request = pending.get(id)
    request?.timer?.cancel()
    pending.delete(id)
    return request
  }
  return {
    add: (key: string, begin: (id: string) => void) =>
      new Promise<Value | undefined>((resolve, reject) => {
        if (closed) throw closed
        if (pending.size >= pendingMax)
          throw new LimitExceededError(
            `${pendingMax} calls are already waiting for the cache "${name}"`,
          )
        const id = `${++count}`
        function fail(error: Error): void {
          remove(id)
          cache.cancel(id, key)
          reject(error)
        }
        const request: PendingRequest<Value> = { resolve, fail }
        pending.set(id, request)
        begin(id)
        // A line that this process holds answers at once, and needs no timer.
        if (!pending.has(id)) return
        request.timer = runtime.timers.schedule(timeoutMs, () =>
          fail(
            new UnavailableError(
              `the directory of the cache "${name}" did not grant a key within ${timeoutMs} ms`,
            ),
          ),
        )
      }),
    answer: (id: string, value: Value | undefined) => remove(id)?.resolve(value),
    async close(drainMs: number): Promise<void> {
      const untilMs = runtime.clock.monotonicMs() + drainMs
      while (pending.size > 0 && runtime.clock.monotonicMs() < untilMs)
        await sleep(runtime.timers, 10)
      closed = new ClosedError(`the cache "${name}" was stopped`)
      for (const request of pending.values()) request.fail(closed)
    },
  }
}
