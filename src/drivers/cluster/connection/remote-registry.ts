/**
 * Registry over a connection: the server keeps the sessions, and their owners keep them alive from here.
 */
import type { Registry, RegistryCapabilities, RegistryEntry } from '../../../core/ports/registry.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { createRegistry, type RegistryEngine } from '../../shared/registry-store.ts'
import { subscribeToWakes } from './change-notifications.ts'
import type { Link } from './client-connection.ts'
import type { LinkService } from './server-connection.ts'

export function registryService(registry: RegistryEngine): LinkService {
  return {
    calls: {
      'registry.open': registry.open,
      'registry.keepAlive': registry.keepAlive,
      'registry.register': registry.register,
      'registry.deregister': registry.deregister,
      'registry.close': registry.close,
      'registry.list': registry.list,
    },
    sources: {
      'registry.watch': ({ news }) => registry.subscribe(() => news(0)),
    },
  }
}

/** @param pollMs How often a watch polls without a notification. */
export function remoteRegistry(
  runtime: Runtime,
  link: Link,
  capabilities: RegistryCapabilities,
  pollMs: number,
): Registry {
  const calls: RegistryEngine = {
    open: (ttlMs, owner) => link.call<bigint>('registry.open', ttlMs, owner),
    keepAlive: (session, ttlMs) => link.call<boolean>('registry.keepAlive', session, ttlMs),
    register: (session, key, value) => link.call('registry.register', session, key, value),
    deregister: (session, key) => link.call<boolean>('registry.deregister', session, key),
    async close(session) {
      await link.call('registry.close', session)
    },
    list: (prefix) => link.call<readonly RegistryEntry[]>('registry.list', prefix),
    subscribe: (changed) => subscribeToWakes(runtime, link, 'registry.watch', [], changed),
  }
  return createRegistry(runtime, calls, capabilities, pollMs)
}
