/**
 * Follows the primary of a Sentinel group, for all connections of a driver.
 *
 * The clients' own support for Sentinel loses writes in a planned failover: the old primary accepts them for ten more seconds,
 * and the clients leave it late or never. So the driver listens to every Sentinel. The leader of a failover announces it
 * shortly before it promotes a replica, and from then on commands wait until it has named the new primary.
 */
import { type HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisClient, RedisConnectionOptions, ServerClient } from '../server/client-types.ts'
import { type Monitor, monitorSentinel } from './monitor.ts'
import { type Address, formatAddress, readSettings, type SentinelSettings } from './settings.ts'
import { combineViews, type View } from './view.ts'

export interface GroupState {
  /** The last primary that was named. It stays while no Sentinel answers. */
  readonly primary?: { readonly address: string; readonly client: ServerClient } | undefined
  /** What the primary accepts now may be lost. */
  readonly isPromoting: boolean
  /** Why no Sentinel answers. */
  readonly error?: HoldfastError | undefined
}

export interface SentinelGroup {
  state(): GroupState
  /** @returns a function that stops the calls. */
  watch(onChange: () => void): () => void
  close(): void
}

/** The first Sentinel to answer may be behind, so the others get this long to answer too. */
const firstAnswersMs = 250

export function followGroup(client: RedisClient, options: RedisConnectionOptions): SentinelGroup {
  const { timers, outages = unreported } = options
  const watchers = new Set<() => void>()
  const monitors = new Map<string, Monitor>()
  let state: GroupState = { isPromoting: false }
  let firstAnswersTimer: Timer | undefined
  let hasWaited = false
  let isClosed = false

  function publish(next: GroupState): void {
    state = next
    for (const watcher of [...watchers]) watcher()
  }

  function monitor(settings: SentinelSettings, addresses: readonly Address[]): void {
    for (const address of addresses) {
      const name = formatAddress(address)
      if (isClosed || monitors.has(name)) continue
      const onChange = () => update(settings)
      monitors.set(name, monitorSentinel(settings, address, options, onChange))
    }
  }

  /** Any Sentinel may lead a failover, also one that the user has not listed. */
  function discover(settings: SentinelSettings, views: readonly View[]): void {
    if (!settings.discovers || views.length === 0) return
    const others = views.flatMap((view) => view.otherSentinels).map(settings.translate)
    const wanted = new Set([...settings.seeds, ...others].map(formatAddress))
    for (const [name, known] of monitors) {
      if (wanted.has(name) || known.state.error === undefined) continue
      known.stop()
      monitors.delete(name)
      outages(`the connection to the Sentinel at ${name}`).recovered()
    }
    monitor(settings, others)
  }

  /** Combines the views whenever one Sentinel has answered or failed, and publishes the result if it has changed. */
  function update(settings: SentinelSettings): void {
    const views = [...monitors.values()].flatMap(({ state }) => state.view ?? [])
    discover(settings, views)
    const states = [...monitors.values()].map((known) => known.state)
    const isComplete = states.every(({ view, error }) => view ?? error)
    const combined = combineViews(views)
    if (combined === undefined) {
      // One Sentinel with a wrong setting must not hide that the others are only down.
      const errors = states.flatMap(({ error }) => error ?? [])
      const error = errors.find(({ outcome }) => outcome !== 'invalid') ?? errors[0]
      if (isComplete) publish({ primary: state.primary, isPromoting: false, error })
      return
    }
    if (state.primary === undefined && !isComplete && !hasWaited) {
      firstAnswersTimer ??= timers.schedule(firstAnswersMs, () => {
        hasWaited = true
        update(settings)
      })
      return
    }
    firstAnswersTimer?.cancel()
    adopt(settings, settings.translate(combined.primary), combined.isPromoting)
  }

  function adopt(settings: SentinelSettings, target: Address, isPromoting: boolean): void {
    const address = formatAddress(target)
    const old = state.primary
    const isSame = old?.address === address
    if (isSame && isPromoting === state.isPromoting && state.error === undefined) return
    const failover = outages(`the primary of the Sentinel group "${settings.name}"`)
    if (isPromoting) {
      failover.failed(failoverError(address))
    } else {
      if (old && !isSame) failover.failed(movedError(old.address, address))
      failover.recovered()
    }
    const primary = isSame ? old : { address, client: settings.serverClient(target) }
    publish({ primary, isPromoting })
  }

  readSettings(client)
    .then((settings) => monitor(settings, settings.seeds))
    .catch((error: HoldfastError) => publish({ isPromoting: false, error }))

  return {
    state: () => state,
    watch(onChange) {
      watchers.add(onChange)
      return () => void watchers.delete(onChange)
    },
    close() {
      isClosed = true
      firstAnswersTimer?.cancel()
      for (const known of monitors.values()) known.stop()
    },
  }
}

export const failoverError = (address: string): UnavailableError =>
  new UnavailableError(`a failover of the Redis primary at ${address} is under way`)

const movedError = (from: string, to: string): UnavailableError =>
  new UnavailableError(
    `a failover has moved the Redis primary from ${from} to ${to}; writes that were not replicated are lost`,
  )
