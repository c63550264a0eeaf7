/**
 * The fixture of discovery's tests: a registry in virtual time, and clients of it whose way there can be cut.
 */

import { inVirtualTime } from '../../../src/api/testing/simulator/node.ts'
import { type Observer, silentObserver } from '../../../src/core/observability/observer.ts'
import type { Registry } from '../../../src/core/ports/registry.ts'
import {
  type SharedSession,
  sharedSession,
} from '../../../src/core/primitives/registration/shared-session.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { openSqliteStores } from '../../../src/drivers/sqlite/stores.ts'
import {
  type InstanceRegistration,
  type InstanceRegistrationOptions,
  registerInstance,
} from '../../../src/features/services/discovery/instance-registration.ts'
import {
  type ServiceView,
  type ServiceViewOptions,
  serviceView,
} from '../../../src/features/services/discovery/service-view.ts'
import type { EndpointSource } from '../../../src/features/services/endpoint.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { partitionableRuntime } from './partitioned-store.sim.ts'

export interface RegistryClient {
  readonly registry: Registry
  readonly session: SharedSession
  cut(isPartitioned: boolean): void
  instance(name: string, more?: Partial<InstanceRegistrationOptions>): Promise<InstanceRegistration>
  view(more?: Partial<ServiceViewOptions>): ServiceView
}

export interface RegistryFixture extends RegistryClient {
  readonly world: World
  readonly runtime: Runtime
  readonly events: string[]
  /** Another client of the same registry, on a way of its own. */
  another(): Promise<RegistryClient>
  pass(durationMs: number): Promise<void>
  until(holds: () => boolean): Promise<void>
}

export const ttlMs = 3_000

/** Runs the body with a registry of its own, and closes the views and sessions that it opened. */
export function withRegistry(
  body: (fixture: RegistryFixture) => Promise<void>,
): () => Promise<void> {
  return () =>
    inVirtualTime(async (world, runtime) => {
      const events: string[] = []
      const observer: Observer = { ...silentObserver, event: (name) => void events.push(name) }
      const opened: { close(): Promise<void> }[] = []
      async function another(): Promise<RegistryClient> {
        const weak = partitionableRuntime(runtime)
        const { registry } = await openSqliteStores({
          runtime: weak.runtime,
          path: '/registry.db',
          namespace: 'test',
          durability: 'relaxed',
        })
        const opening = async (): Promise<Registry> => registry
        const session = sharedSession(runtime, { registry: opening, ttlMs, owner: 'a', observer })
        opened.push(session)
        const about = { service: 'order', weight: 1, metadata: {}, observer }
        return {
          registry,
          session,
          cut: weak.cut,
          instance: (instance, more) =>
            registerInstance(session, { ...about, instance, address: `${instance}:80`, ...more }),
          view(more) {
            const view = serviceView(runtime, registry, { service: 'order', observer, ...more })
            opened.push(view)
            return view
          },
        }
      }
      const pass = (durationMs: number): Promise<void> => sleep(runtime.timers, durationMs)
      const until = async (holds: () => boolean): Promise<void> => {
        while (!holds()) await pass(100)
      }
      await body({ ...(await another()), world, runtime, events, another, pass, until })
      await Promise.all(opened.map((one) => one.close()))
    })
}

export const names = (source: EndpointSource): string =>
  source
    .endpoints()
    .map(({ instance }) => instance)
    .sort()
    .join(' ')
