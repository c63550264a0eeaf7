/**
 * A consumer's view of a service. While the registry is unavailable, it keeps the last known list and reports its age. The
 * list is an immutable array that is replaced on each change.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import { type Observer, silentObserver } from '../../../core/observability/observer.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { Registry } from '../../../core/ports/registry.ts'
import type { RegistryUpdate } from '../../../core/primitives/registration/membership-list.ts'
import { watchRegistry } from '../../../core/primitives/registration/registry-watch.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { createCatalog } from './catalog.ts'
import { type EndpointDiff, endpointList } from './endpoint-list.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'
import { lastKnownGoodWriter } from './last-known-good-writer.ts'
import { requireSegment, servicePrefix } from './service-entry.ts'

export interface ServiceViewOptions {
  /** 1 to 100 characters, no `/`. */
  readonly service: string
  /** Where on `runtime.disk` to keep the last known list. Absent: in memory only. */
  readonly file?: string | undefined
  /** A file that another namespace has written is not used. */
  readonly namespace?: string
  /** Its name in snapshots. Default `service`. */
  readonly shownAs?: string | undefined
  readonly emptyProtection?: EmptyProtection
  readonly observer?: Observer
}

export interface EmptyProtection {
  /**
   * How long vanished instances stay on the list when too few others are left: 0 (never) to 3_600_000,
   * default 30_000. Raising it bridges longer failures between instances and registry; the price is
   * that calls go to dead addresses for that long when a whole service has truly died.
   */
  readonly holdMs?: number
  /** Too few: less than this share of those lately listed. 0 to 1, default 0: only when none is left. */
  readonly liveShareMin?: number
}

/**
 * `starting`: nothing is known yet. `live`: the list follows the registry. `protected`: the registry lists too few instances,
 * so expired ones are kept. `stale`: the registry is unreachable, and this is the last known list.
 */
export type ViewState = 'starting' | 'live' | 'protected' | 'stale'

export interface ServiceView extends FollowedEndpoints {
  readonly state: ViewState
  /**
   * Calls back with each change. The callback must not throw.
   * @returns a function that unsubscribes.
   */
  subscribe(changed: (diff: EndpointDiff) => void): () => void
  /**
   * The time since the last contact with the registry: 0 while the watch is live (updates may lag by `capabilities.noticeMs`),
   * and `Infinity` if there was none. For a list from disk, it counts from the save.
   */
  ageMs(): number
}

/**
 * Follows a service. Returns at once; await `ready` before the first call.
 *
 * Events: `endpointsChanged`, `registryLost`, `registryRegained`, `endpointsProtected`,
 * `entryUnreadable`, `resurrectionRefused`, `lastKnownGoodUnusable`, `lastKnownGoodNotSaved`.
 *
 * @throws {InvalidArgumentError}
 */
export function serviceView(
  runtime: Runtime,
  registry: Pick<Registry, 'watch'>,
  options: ServiceViewOptions,
): ServiceView {
  const { service, file, emptyProtection = {}, observer = silentObserver } = options
  const { holdMs = 30_000, liveShareMin = 0 } = emptyProtection
  requireSegment('service', service)
  requireInteger('emptyProtection.holdMs', holdMs, 0, 3_600_000)
  const { clock, timers } = runtime
  const catalog = createCatalog({ service, holdMs, liveShareMin })
  const list = endpointList()
  const disk =
    file === undefined
      ? undefined
      : lastKnownGoodWriter(runtime, file, service, observer, options.namespace)
  let savedAtMs = Number.NEGATIVE_INFINITY
  let isUnreachable = false
  let isProtected = false
  let isClosed = false
  let recheck: Timer | undefined

  /** No endpoint is removed while the registry is unreachable. */
  function publish(): void {
    if (isUnreachable || isClosed) return
    const view = catalog.view(clock.monotonicMs())
    recheck?.cancel()
    if (view.recheckAtMs !== undefined) {
      const delayMs = Math.max(1, view.recheckAtMs - clock.monotonicMs())
      recheck = timers.schedule(delayMs, publish, { background: true })
    }
    if (view.isProtected && !isProtected) {
      observer.event('endpointsProtected', { service, held: view.endpoints.length })
    }
    isProtected = view.isProtected
    if (list.replace(view.endpoints) === undefined) return
    observer.event('endpointsChanged', { service, count: view.endpoints.length })
    disk?.save(catalog.entries())
  }

  function onUpdate(update: RegistryUpdate): void {
    for (const anomaly of catalog.apply(update, clock.monotonicMs()))
      observer.event(anomaly, { service })
    isUnreachable = false
    publish()
    list.settle()
  }

  const watch = watchRegistry(runtime, registry, {
    prefix: servicePrefix(service),
    report: {
      observer,
      task: `the discovery of "${service}"`,
      fields: { service },
      failedEvent: 'registryLost',
      recoveredEvent: 'registryRegained',
    },
    onUpdate,
    silent() {
      isUnreachable = true
    },
  })

  async function restore(): Promise<void> {
    const saved = await disk?.load()
    if (saved === undefined || watch.state !== 'starting' || isClosed) return
    catalog.apply({ kind: 'snapshot', entries: saved.entries }, clock.monotonicMs())
    savedAtMs = clock.monotonicMs() - Math.max(0, clock.wallMs() - saved.savedAtMs)
    publish()
    list.settle()
  }
  if (disk !== undefined) runtime.tasks.spawn(`discovery/${service}`, restore)

  function state(): ViewState {
    if (watch.state === 'live') return isProtected ? 'protected' : 'live'
    return ageMs() === Number.POSITIVE_INFINITY ? 'starting' : 'stale'
  }

  function ageMs(): number {
    return Math.max(0, clock.monotonicMs() - Math.max(watch.syncedAtMs(), savedAtMs))
  }

  const withdraw = observer.snapshot(`discovery/${options.shownAs ?? service}`, () => ({
    state: state(),
    ageMs: ageMs(),
    endpoints: list
      .endpoints()
      .slice(0, 100)
      .map(({ id, address, weight, instance }) => ({ id, address, weight, instance })),
  }))

  return {
    get state() {
      return state()
    },
    endpoints: list.endpoints,
    subscribe: list.subscribe,
    ready: list.settled,
    ageMs,
    async close() {
      if (!isClosed) {
        isClosed = true
        recheck?.cancel()
        withdraw()
        list.close(new ClosedError(`discovery of "${service}" was closed`))
      }
      await watch.close()
      await disk?.idle()
    },
  }
}
