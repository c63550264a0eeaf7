/**
 * Builds a `Registry` on a few engine calls. It adds session renewal and watches.
 */

import { requireLength } from '../../core/options/arguments.ts'
import type { Registry, RegistryCapabilities, RegistryEntry } from '../../core/ports/registry.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { type Outages, unreported } from './connection/outages.ts'
import { requireNoNul } from './names.ts'
import { registrySession, requireSession } from './registry-session.ts'
import { watchRegistry } from './registry-watch.ts'

/** A session is identified by its incarnation. */
export interface RegistryEngine {
  open(ttlMs: number, owner: string): Promise<bigint>
  /**
   * Extends the session to `ttlMs` from now.
   * @returns `false` if it has ended.
   */
  keepAlive(session: bigint, ttlMs: number): Promise<boolean>
  register(session: bigint, key: string, value: string): Promise<'registered' | 'taken' | 'over'>
  deregister(session: bigint, key: string): Promise<boolean>
  close(session: bigint): Promise<void>
  list(prefix: string): Promise<readonly RegistryEntry[]>
  /** Like `list`, in one round trip with the polls of other prefixes. It may wait a few milliseconds for them. */
  poll?(prefix: string): Promise<readonly RegistryEntry[]>
  /**
   * Notifications can be lost.
   * @returns a function that unsubscribes.
   */
  subscribe(onChange: () => void): () => void
}

/** @param pollEveryMs how often a watch polls, since a session can expire without a notification. */
export function createRegistry(
  runtime: Runtime,
  engine: RegistryEngine,
  capabilities: RegistryCapabilities,
  pollEveryMs: number,
  outages: Outages = unreported,
): Registry {
  async function list(prefix: string, read = engine.list): Promise<readonly RegistryEntry[]> {
    requireLength('prefix', prefix, 512)
    requireNoNul('prefix', prefix)
    return read(prefix)
  }
  return {
    capabilities,
    async openSession(options) {
      requireSession(options, capabilities.ttlMinMs)
      const { ttlMs, owner } = options
      const sentMs = runtime.clock.monotonicMs()
      const incarnation = await engine.open(ttlMs, owner)
      const outage = outages('the heartbeat of the registry session')
      outage.recovered()
      return registrySession(
        runtime,
        { incarnation, ttlMs, sentMs, outage },
        {
          keepAlive: () => engine.keepAlive(incarnation, ttlMs),
          register: (key, value) => engine.register(incarnation, key, value),
          deregister: (key) => engine.deregister(incarnation, key),
          close: () => engine.close(incarnation),
        },
      )
    },
    list: (prefix) => list(prefix),
    watch(prefix, signal, silentAfterMs) {
      requireLength('prefix', prefix, 512)
      const poll = (): Promise<readonly RegistryEntry[]> => list(prefix, engine.poll)
      const { subscribe } = engine
      return watchRegistry(runtime, {
        poll,
        subscribe,
        everyMs: pollEveryMs,
        isShared: engine.poll !== undefined,
        signal,
        silentAfterMs,
      })
    },
  }
}
