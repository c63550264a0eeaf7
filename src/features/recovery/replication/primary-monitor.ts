/**
 * Polls the servers, maintains the route to the primary, and passes each view to the coordinator. Every process has a monitor,
 * so transactions continue while the lease store is unavailable.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  ConfigurationError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import {
  type Notifier,
  notifier,
  type Subscribers,
  subscribers,
} from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Permit, Rights } from '../../coordination/lock/types.ts'
import { type Coordinator, createCoordinator } from './coordinator.ts'
import {
  findPrimary,
  mostAdvanced,
  newestTerm,
  type ServerStatuses,
  votesNeeded,
} from './quorum.ts'
import { createRoute, type Route } from './route.ts'
import type { ServerGroup, ServerStatus } from './server.ts'
import { watchStandbys } from './standby-health.ts'

export class PrimaryMonitor<Tx> {
  /** The route to the last known primary. */
  route: Route<Tx> | undefined
  /** Whether the route leads to a primary with enough standbys. */
  isUsable = false
  statuses: ServerStatuses = []
  readonly changes: Subscribers = subscribers()
  readonly poll: () => Promise<PollResult>
  readonly #node: HoldfastNode
  readonly #group: ServerGroup<Tx>
  readonly #coordinator: Coordinator
  readonly #checkStandbys: ReturnType<typeof watchStandbys>
  /** By server, from its last response: a failed primary cannot be asked. */
  readonly #logicalSlots = new Map<string, readonly string[]>()
  readonly #wake: Notifier
  /** Notified after each poll. */
  readonly #rounds = subscribers()
  readonly #stopping = new AbortController()
  #opening: Promise<void> | undefined
  /**
   * The newest term that was ever seen. It never falls, so a former primary is not trusted when newer servers fall
   * silent.
   */
  #term = 0
  /** Since when that term has had no primary. */
  #vacantSinceMs: number | undefined
  #unusableSinceMs: number | undefined

  constructor(node: HoldfastNode, group: ServerGroup<Tx>, lease: Rights<Permit>) {
    this.#node = node
    this.#group = group
    this.#wake = notifier(node.runtime.timers)
    this.#coordinator = createCoordinator(node, group, lease, this.#wake.notify)
    this.#checkStandbys = watchStandbys(node, group)
    this.poll = createStatusPoller(node, group, this.#stopping.signal)
  }

  /**
   * Starts polling on the first call.
   * @throws {ConfigurationError}
   */
  open(): Promise<void> {
    this.#opening ??= this.poll().then(({ statuses, configErrors }) => {
      // One misconfigured server must not block access to a working group.
      if (configErrors.length > 0 && !findPrimary(this.#group, statuses, newestTerm(statuses))) {
        this.#opening = undefined
        throw configErrors[0]
      }
      this.#onStatuses(statuses)
      this.#node.runtime.tasks.spawn('primary-monitor', () => this.#run())
    })
    return this.#opening
  }

  /** The route has failed: callers wait for the next round. */
  suspect(): void {
    if (this.isUsable) this.#wake.notify()
    this.isUsable = false
  }

  /** Waits for a route that fits, by default a usable one. */
  async waitForRoute(
    endMs: number,
    signal: AbortSignal | undefined,
    fits: (route: Route<Tx>) => boolean = () => this.isUsable,
  ): Promise<Route<Tx>> {
    const { clock, timers } = this.#node.runtime
    const limit = { subject: 'the wait for a primary', signal, outcome: 'not-applied' } as const
    await limitCall(this.#node.runtime, limit, () => this.open())
    for (;;) {
      if (signal?.aborted || this.#stopping.signal.aborted) {
        throw new CancelledError('aborted before there was a primary', { cause: signal?.reason })
      }
      const timeoutMs = endMs - clock.monotonicMs()
      if (timeoutMs <= 0) {
        const { name, confirmedBy } = this.#group
        throw new UnavailableError(`"${name}" has no primary with ${confirmedBy} or more standbys`)
      }
      if (this.route !== undefined && fits(this.route)) return this.route
      const round = notifier(timers)
      const unsubscribe = this.#rounds.add(round.notify)
      await round.wait({ signal, timeoutMs: Math.min(timeoutMs, this.#group.ttlMs) })
      unsubscribe()
    }
  }

  /** Asks the servers anew. Unless enough are silent to have held an election, one of them knows of any newer term. */
  async requireElected(server: string): Promise<void> {
    const { statuses } = await this.poll()
    const { name, names } = this.#group
    const primary = findPrimary(this.#group, statuses, Math.max(this.#term, newestTerm(statuses)))
    const silentCouldElect = names.length - statuses.length >= votesNeeded(this.#group)
    if (primary?.name === server && !silentCouldElect) return
    throw new UnavailableError(
      `the ${statuses.length} of ${names.length} servers of "${name}" that answer do not confirm "${server}" as the primary`,
    )
  }

  async close(): Promise<void> {
    this.#stopping.abort()
    this.#rounds.notify()
    for (const name of this.#group.names) this.#group.server(name).close()
    await this.#coordinator.close()
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopping
    const { ttlMs } = this.#group
    while (!signal.aborted) {
      const timeoutMs = this.isUsable ? Math.min(ttlMs / 4, 1_000) : Math.min(ttlMs / 10, 200)
      await this.#wake.wait({ timeoutMs, signal, background: true })
      if (!signal.aborted) this.#onStatuses((await this.poll()).statuses)
    }
  }

  #onStatuses(statuses: ServerStatuses): void {
    if (this.#stopping.signal.aborted) return
    const nowMs = this.#node.runtime.clock.monotonicMs()
    const term = Math.max(this.#term, newestTerm(statuses))
    const primary = findPrimary(this.#group, statuses, term)
    // A new term without a primary is an election in progress, which gets its full time.
    if (primary !== undefined || term > this.#term) this.#vacantSinceMs = undefined
    if (primary === undefined) this.#vacantSinceMs ??= nowMs
    this.#term = term
    this.statuses = statuses
    for (const { name, logicalSlots } of statuses) this.#logicalSlots.set(name, logicalSlots)
    if (primary !== undefined) this.#checkStandbys(statuses, primary)
    this.isUsable = primary !== undefined && primary.confirming >= this.#group.confirmedBy
    this.#unusableSinceMs = this.isUsable ? undefined : (this.#unusableSinceMs ?? nowMs)
    const unusableMs = nowMs - (this.#unusableSinceMs ?? nowMs)
    if (unusableMs >= this.#group.ttlMs) this.route?.abort()
    if (primary !== undefined && term !== this.route?.term) this.#moveTo(primary)
    this.#rounds.notify()
    const vacantMs = nowMs - (this.#vacantSinceMs ?? nowMs)
    this.#coordinator.reconcile({ statuses, term, primary, vacantMs })
  }

  #moveTo({ name: to, logTerm, logicalSlots }: ServerStatus): void {
    const from = this.route?.primary
    this.route?.abort()
    this.route = createRoute(this.#node.runtime, this.#group, to, logTerm)
    if (from === to) return
    this.changes.notify()
    if (from === undefined) return
    const event = { name: this.#group.name, from, to }
    this.#node.observer.event('primaryChanged', event)
    const left = this.#logicalSlots.get(from)?.filter((slot) => !logicalSlots.includes(slot)) ?? []
    if (left.length > 0)
      this.#node.observer.event('logicalSlotsLost', { ...event, slots: left.join(', ') })
    this.#node.emit('primaryChanged', event)
  }
}

interface PollResult {
  readonly statuses: ServerStatuses
  /** The errors of servers that were excluded because they are misconfigured. */
  readonly configErrors: readonly unknown[]
}

/**
 * Polls all servers of a group for their status. A server that did not respond last time gets a short timeout, so that it does
 * not delay its own replacement.
 */
function createStatusPoller(
  { runtime, observer }: HoldfastNode,
  group: ServerGroup,
  signal: AbortSignal,
): () => Promise<PollResult> {
  const silent = new Set<string>()
  return async () => {
    const responses: ServerStatus[] = []
    const configErrors: unknown[] = []
    async function poll(server: string): Promise<void> {
      try {
        responses.push(await group.server(server).status())
        const wasSilent = silent.delete(server)
        if (wasSilent) observer.event('serverFound', { name: group.name, server })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') configErrors.push(error)
        if (silent.has(server) || signal.aborted) return
        silent.add(server)
        observer.event('serverLost', { name: group.name, server, ...errorFields(error) })
      }
    }
    await Promise.all(
      group.names.map((name) =>
        silent.has(name) ? settledWithin(runtime.timers, group.ttlMs / 20, poll(name)) : poll(name),
      ),
    )
    const best = mostAdvanced(responses)
    const statuses = responses.filter(({ system }) => system === best?.system)
    const primaries = responses.filter(({ role }) => role !== 'standby')
    // Before the first term, nothing tells which of two primaries is the right one.
    const isAmbiguous = best?.logTerm === 0 && primaries.length > 1
    if (isAmbiguous || statuses.length < responses.length) {
      const message = `the servers of "${group.name}" are separate databases; expected one primary and its streaming standbys`
      configErrors.push(new ConfigurationError(message))
    }
    return { statuses: isAmbiguous ? [] : statuses, configErrors }
  }
}
