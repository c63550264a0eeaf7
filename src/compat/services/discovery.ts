/**
 * Registration, discovery and balancers of 0.1 on the current ones, so both find each other's instances.
 */
import { errorText } from '../../errors/describe-error.ts'
import { requireInteger } from '../../ports/arguments.ts'
import { sharedSession } from '../../primitives/registration/shared-session.ts'
import type { RandomSource } from '../../runtime/random.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { Picker } from '../../services/balancing/picker.ts'
import {
  callsInFlight,
  powerOfTwoPicker,
  type TwoChoicesPicker,
} from '../../services/balancing/power-of-two.ts'
import { roundRobinPicker } from '../../services/balancing/round-robin.ts'
import { registerInstance } from '../../services/discovery/instance-registration.ts'
import {
  type ServiceView as CurrentView,
  type EmptyProtection,
  serviceView,
} from '../../services/discovery/service-view.ts'
import { rethrow } from '../errors.ts'
import { currentObserver, type Observer } from '../observer.ts'
import { type AnyRegistry, currentRegistry } from '../stores/current-stores.ts'

/** @deprecated Use `discovery` and `registration` of `holdfast/services`. */
export interface RegistrationOptions {
  /** 1 to 100 characters, no `/`. */
  readonly service: string
  /** The instance's name, stable over restarts, 1 to 100 characters, no `/`: `order-1`. */
  readonly instance: string
  /** `host:port`, as consumers reach it. */
  readonly address: string
  /** 0 (drained) to 1_000, default 1. */
  readonly weight?: number
  /** Version, zone, tags. At most 32 pairs, 4_096 characters together. */
  readonly metadata?: Readonly<Record<string, string>>
  /**
   * How long consumers may still see an instance that died. Default 10_000; what the registry allows.
   * Lower finds deaths sooner; the price is more keep-alives, and instances that vanish in a pause.
   */
  readonly ttlMs?: number
  /** Stops waiting for the first registration. */
  readonly signal?: AbortSignal
  readonly observer?: Observer
}

/** @deprecated Use `discovery` and `registration` of `holdfast/services`. */
export interface Registration {
  /** The id of the endpoint as consumers see it. */
  readonly id: string
  /** Is the entry in the registry as wished, as far as this process knows? Computed when asked. */
  readonly isRegistered: boolean
  /**
   * Changes weight or metadata (replaced as a whole) in place. Resolves once the registry has it, which
   * may take as long as an outage; the wish stands even if the wait is aborted.
   * @throws {CancelledError} @throws {ClosedError} @throws {InvalidArgumentError}
   */
  update(
    change: { readonly weight?: number; readonly metadata?: Readonly<Record<string, string>> },
    signal?: AbortSignal,
  ): Promise<void>
  /**
   * The first step of a shutdown: removes the entry and ends the registration. Then give the news time
   * to spread, finish what runs, and exit. Safe to repeat.
   * @returns whether the entry was removed; `false` if it was not there.
   * @throws as the registry does, if it is out of reach: then the entry lasts for at most `ttlMs`.
   */
  deregister(): Promise<boolean>
  /** As `deregister`, but an unreachable registry is an event only. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** @deprecated Use `discovery` and `registration` of `holdfast/services`. */
export interface DiscoveryOptions {
  /** 1 to 100 characters, no `/`. */
  readonly service: string
  /** Where on `runtime.disk` to keep the last known list. Absent: in memory only. */
  readonly lastKnownGood?: { readonly path: string }
  readonly emptyProtection?: EmptyProtection
  readonly observer?: Observer
}

/** @deprecated Use `Endpoints` of `holdfast/services`. */
export interface ServiceView extends CurrentView {
  [Symbol.asyncDispose](): Promise<void>
}

/** @deprecated Use `registration(node, name, options)` of `holdfast/services`. */
export async function registration(
  runtime: Runtime,
  store: AnyRegistry,
  options: RegistrationOptions,
): Promise<Registration> {
  const { service, instance, weight = 1, metadata = {}, ttlMs = 10_000 } = options
  const registry = currentRegistry(runtime, store)
  const observer = currentObserver(options.observer)
  requireInteger('ttlMs', ttlMs, registry.capabilities.ttlMinMs, 3_600_000)
  const owner = `${service}/${instance}`.slice(0, 200)
  const session = sharedSession(runtime, { registry: async () => registry, ttlMs, owner, observer })
  const entry = await registerInstance(session, { ...options, weight, metadata, observer }).catch(
    async (error: unknown) => {
      await session.close()
      return rethrow(error)
    },
  )
  let leaving: Promise<boolean> | undefined
  function deregister(): Promise<boolean> {
    leaving ??= entry
      .leave()
      .finally(() => session.close())
      .catch(rethrow)
    return leaving
  }
  async function close(): Promise<void> {
    await deregister().catch((error: unknown) => {
      observer.event('registrationFailed', { service, instance, error: errorText(error) })
    })
  }
  return {
    id: entry.id,
    get isRegistered() {
      return entry.isRegistered
    },
    update: entry.update,
    deregister,
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** @deprecated Use `discovery(node, name, options)` of `holdfast/services`. */
export function discovery(
  runtime: Runtime,
  registry: AnyRegistry,
  options: DiscoveryOptions,
): ServiceView {
  const view = serviceView(runtime, currentRegistry(runtime, registry), {
    ...options,
    file: options.lastKnownGood?.path,
    observer: currentObserver(options.observer),
  })
  return Object.assign(view, { [Symbol.asyncDispose]: () => view.close() })
}

/** @deprecated Use `powerOfTwo()` of `holdfast/services`, which is the same algorithm. */
export function leastActive(random: RandomSource): TwoChoicesPicker {
  return { ...powerOfTwoPicker(random, callsInFlight), name: 'least-active' }
}

/** @deprecated Use `roundRobin()` of `holdfast/services`. */
export function roundRobin(random: RandomSource): Picker {
  return roundRobinPicker(random)
}
