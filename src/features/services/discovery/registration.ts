/**
 * Registers a server that is not a Holdfast service, such as another program or an HTTP server of this process. `serve`
 * registers itself.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireNode, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import { isReachable } from '../../../core/primitives/registration/advertised-address.ts'
import { nodeSession } from '../../../core/primitives/registration/node-session.ts'
import type { SharedSession } from '../../../core/primitives/registration/shared-session.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import type { Endpoint } from '../endpoint.ts'
import { type InstanceRegistration, registerInstance } from './instance-registration.ts'
import { requireEndpoint, requireSegment } from './service-entry.ts'
import { registerWithUniqueName } from './unique-name.ts'

const names = optionNames<RegistrationOptions>(
  { address: true, ttlMs: true, weight: true, metadata: true },
  { tags: 'metadata', meta: 'metadata', host: 'address', port: 'address' },
)

export interface RegistrationOptions {
  /** The `host:port` that callers connect to. */
  readonly address: string
  /**
   * How long the address stays listed after the last heartbeat of this process. 500 to 3_600_000.
   * @defaultValue 5_000
   */
  readonly ttlMs?: number
  /**
   * Relative capacity, for load balancing. 0 (no new calls) to 1_000.
   * @defaultValue 1
   */
  readonly weight?: number
  /**
   * Labels that consumers can read, such as a zone. At most 32 pairs and 4_096 characters in total.
   * @defaultValue `{}`
   */
  readonly metadata?: Readonly<Record<string, string>>
}

/**
 * Registers an address for service discovery, such as that of an HTTP server. `serve` registers itself.
 *
 * The address is listed from `node.start()` until the registration stops, or until `ttlMs` after a crash. Stopping
 * leaves callers 200 ms to notice, so close the server after that.
 *
 * @example
 * registration(node, 'resizer', { address: '10.0.0.5:7000', metadata: { zone: 'b' } })
 * await node.start()
 */
export function registration(
  node: HoldfastNode,
  name: string,
  options: RegistrationOptions,
): Running {
  requireNode(node)
  requireSegment('name of the registration', name)
  requireOptions(`options of the registration "${name}"`, options)
  const { address, ttlMs = 5_000, weight = 1, metadata = {} } = options ?? {}
  const subject = `registration "${name}"`
  requireInteger(`ttlMs of the ${subject}`, ttlMs, 500, 3_600_000)
  requireOptions(`metadata of the ${subject}`, metadata)
  requireEndpoint({ address, weight, metadata })
  if (!isReachable(address)) {
    throw new InvalidArgumentError(
      `address of the ${subject} is "${address}"; expected host:port, as callers reach it`,
    )
  }
  checkOptionNames(node, `the ${subject}`, options, names)
  const entry = { service: name, address, ttlMs, weight, metadata: { ...metadata } }
  return node.part('registration', name, options, () => registrationPart(node, entry))
}

/** How long callers may take to notice a deregistration. */
export const propagationMs: number = 200

export interface RegisteredEntry extends Pick<Endpoint, 'server'> {
  readonly service: string
  readonly address: string
  readonly ttlMs: number
  readonly weight: number
  readonly metadata: Readonly<Record<string, string>>
}

function registrationPart(node: HoldfastNode, entry: RegisteredEntry): Part {
  const session = nodeSession(node, entry.ttlMs)
  let registered: Promise<InstanceRegistration> | undefined

  const lifecycle = createLifecycle(`the registration of "${entry.service}"`, {
    async close(_, drainMs) {
      // A failure has gone to the caller of `start`.
      const instance = await registered?.catch(() => undefined)
      if (instance === undefined) return
      const { clock, timers } = node.runtime
      const endMs = clock.monotonicMs() + drainMs
      await settledWithin(timers, drainMs, instance.leave())
      // The server closes next, and a request that meets its closing connection has an unknown outcome.
      const leftMs = Math.round(endMs - clock.monotonicMs())
      if (leftMs > 0) await sleep(timers, Math.min(propagationMs, leftMs))
    },
  })

  return {
    role: 'source',
    ...lifecycle.running,
    async start() {
      registered = registerOn(node, session, entry, lifecycle.signal)
      await registered
    },
  }
}

/** Registers this process under the name and the release of its node. Keeps trying until the signal aborts. */
export async function registerOn(
  node: HoldfastNode,
  session: SharedSession,
  entry: RegisteredEntry,
  signal: AbortSignal,
): Promise<InstanceRegistration> {
  const { observer, release } = node
  const withRelease = <Change extends Partial<RegisteredEntry>>(change: Change): Change =>
    release === undefined || change.metadata === undefined
      ? change
      : { ...change, metadata: { release, ...change.metadata } }
  const registered = await registerWithUniqueName(node, entry.service, (instance, change, left) =>
    registerInstance(session, {
      ...withRelease(entry),
      ...change,
      instance,
      observer,
      signal: left ?? signal,
    }),
  )
  const { update } = registered
  registered.update = (change, until) => update(withRelease(change), until)
  return registered
}
