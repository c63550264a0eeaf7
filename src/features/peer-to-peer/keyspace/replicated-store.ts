/**
 * The replicated store beneath keyspaces, replicated sessions and replicated caches. It loads the protocol on first use,
 * limits the calls in flight, and gives each failure an outcome.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import {
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { CallResult, Request } from '../../../core/protocols/keyspace/types.ts'
import { type Vector, zeroVector } from '../../../core/protocols/keyspace/vector.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { abortedWaitError } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { assignShards } from './placement.ts'
import type { ReplicaHost } from './replica-host.ts'
import type { StoreDefinition } from './store-definition.ts'

export interface CallOptions {
  readonly signal?: AbortSignal | undefined
  /** The minimum position of each shard. */
  readonly atLeast?: readonly Vector[] | undefined
  /** Defaults to the shard of the key. */
  readonly shard?: number
}

export interface ReplicatedStore extends Part {
  /** A member that starts empty waits here until it has the data of the running members. */
  start(): Promise<void>
  /** Resolves with an `ok` or `conflict` response, and throws for any other. */
  call(request: Request, options?: CallOptions): Promise<CallResult>
  position(): readonly Vector[]
  /** `undefined` until the store is open. */
  shardOf(key: string): number | undefined
}

const loadHost = lazyModule(() => import('./replica-host.ts'))
const callsMax = 10_000

export function createReplicatedStore(
  node: HoldfastNode,
  definition: StoreDefinition,
): ReplicatedStore {
  const subject = `the ${definition.kind} "${definition.name}"`
  const inFlight = new Set<Promise<CallResult>>()
  const lifecycle = createLifecycle(subject, {
    async drain(drainMs) {
      const { clock, timers } = node.runtime
      const untilMs = clock.monotonicMs() + drainMs
      const host = await opened.settled()
      await settledWithin(timers, drainMs, Promise.allSettled(inFlight))
      await host?.close(untilMs - clock.monotonicMs())
    },
  })
  const { stopping } = lifecycle
  const opened = openOnce<ReplicaHost>(async () => {
    try {
      const { openReplicaHost } = await loadHost()
      // The host has reported the error, and every later call gets it.
      return await openReplicaHost(
        node,
        definition,
        (error) => void lifecycle.end(error as Error).catch(() => {}),
      )
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      throw new UnavailableError(`${subject} could not be opened: ${errorText(cause)}`, { cause })
    }
  })

  function open(): Promise<ReplicaHost> {
    stopping.throwIfAborted()
    return opened()
  }

  function toError({ status }: CallResult, signal: AbortSignal | undefined): unknown {
    if (status === 'full')
      return new LimitExceededError(
        `${subject} is full, or the key has too many siblings; delete keys, or give the members more capacity (--max-old-space-size, or sizeMax of a keyspace)`,
      )
    if (status === 'unknown')
      return new OutcomeUnknownError(`too few replicas of ${subject} have confirmed the write`)
    if (signal?.aborted) return abortedWaitError(signal)
    const awaited = opened.current?.awaited().join(', ')
    const reason = awaited
      ? `; the replica in this process is new, and is waiting to synchronize with ${awaited}`
      : ''
    return (
      stopping.reason ??
      new UnavailableError(`too few up-to-date replicas of ${subject} answer${reason}`)
    )
  }

  /** The opening counts towards `timeoutMs`. */
  async function openAndCall(request: Request, options: CallOptions): Promise<CallResult> {
    const { runtime } = node
    const { timeoutMs } = definition
    const endMs = runtime.clock.monotonicMs() + timeoutMs
    const { signal } = options
    await limitCall(
      runtime,
      { subject: `opening ${subject}`, signal, timeoutMs, outcome: 'not-applied' },
      open,
    )
    const overdue = new AbortController()
    const timer = runtime.timers.schedule(Math.max(0, endMs - runtime.clock.monotonicMs()), () =>
      overdue.abort(),
    )
    try {
      return await call(
        request,
        options,
        signal ? anySignal([signal, overdue.signal]) : overdue.signal,
      )
    } finally {
      timer.cancel()
    }
  }

  async function call(
    request: Request,
    options: CallOptions = {},
    cancel = options.signal,
  ): Promise<CallResult> {
    const { signal, atLeast, shard: targetShard } = options
    if (signal?.aborted) throw abortedWaitError(signal)
    const host = opened.current
    if (host === undefined) return openAndCall(request, options)
    stopping.throwIfAborted()
    if (inFlight.size >= callsMax)
      throw new LimitExceededError(`${callsMax} calls of ${subject} are in flight already`)
    const shard = targetShard ?? host.shardOf(request.key)
    const shardRequest = atLeast === undefined ? request : { ...request, atLeast: atLeast[shard] }
    const pending = host.request(shard, shardRequest, cancel)
    inFlight.add(pending)
    const response = await pending
    inFlight.delete(pending)
    if (response.status === 'ok' || response.status === 'conflict') return response
    throw toError(response, signal)
  }

  return {
    call,
    shardOf: (key) => opened.current?.shardOf(key),
    position: () =>
      opened.current?.position() ??
      assignShards(definition).map(({ length }) => zeroVector(length)),
    ...lifecycle.running,
    start: async () => (await open()).filled(stopping),
  }
}

/** Registers the store as a separate part, for a feature that already has its own. */
export function getReplicatedStore(
  node: HoldfastNode,
  definition: StoreDefinition,
): ReplicatedStore {
  const { kind, name } = definition
  return node.part(`copies of ${kind}`, name, definition, () =>
    createReplicatedStore(node, definition),
  )
}
