/**
 * The address book of a group of peers: who is registered, and where a process can be reached. A partition may hide the
 * registry, so addresses are remembered after their entry is gone, and learned from messages.
 */
import { membershipList, type RegistryUpdate } from '../registration/membership-list.ts'
import type { Peer } from './types.ts'

export interface AddressBook {
  current(): readonly Peer[]
  namesakes(): readonly Peer[]
  /** @returns whether `current()` or `namesakes()` changed. */
  apply(update: RegistryUpdate): boolean
  remember(peer: Peer, nowMs: number): void
  /** @param registrySyncedAtMs when the registry's list was last known to be current. */
  addressOf(process: string, registrySyncedAtMs: number): string | undefined
}

export const formatVersion = 1
/** The oldest addresses are evicted first. Registered peers stay reachable regardless. */
const rememberedMax = 20_000
/** A restarted process may send messages this long before the registry reports its new address. */
const registryLagMs = 5_000

export function createAddressBook(prefix: string, self: Peer): AddressBook {
  const list = membershipList({ prefix, read: readEntry })
  const remembered = new Map<string, { readonly address: string; readonly atMs: number }>()
  let registered = new Map([[self.process, self]])
  let sorted: readonly Peer[] = [self]

  /** Other processes with this one's name, by registry key. The membership list has only the newest of each name. */
  const namesakes = new Map<string, Peer>()

  function applyToNamesakes(update: RegistryUpdate): boolean {
    const before = [...namesakes.keys()].join()
    const keyPrefix = `${prefix}${self.process}/`
    if (update.kind === 'changes') for (const key of update.gone) namesakes.delete(key)
    else namesakes.clear()
    for (const { key, value } of update.kind === 'changes' ? update.put : update.entries) {
      if (!key.startsWith(keyPrefix) || key.includes('/', keyPrefix.length)) continue
      const peer = readEntry(value, self.process)
      if (peer === undefined || peer.address === self.address) namesakes.delete(key)
      else namesakes.set(key, peer)
    }
    return before !== [...namesakes.keys()].join()
  }

  function remember({ process, address }: Peer, atMs: number): void {
    remembered.set(process, { address, atMs })
    if (remembered.size > rememberedMax) remembered.delete(remembered.keys().next().value ?? '')
  }

  return {
    remember,
    current: () => sorted,
    namesakes: () => [...namesakes.values()],
    apply(update) {
      const hasOtherNamesakes = applyToNamesakes(update)
      list.apply(update, 0)
      const before = registered
      registered = new Map([...list.present(), self].map((peer) => [peer.process, peer]))
      const arrived = [...registered.values()].filter(({ process, incarnation, address }) => {
        const previous = before.get(process)
        return previous?.incarnation !== incarnation || previous.address !== address
      })
      if (arrived.length === 0 && registered.size === before.size) return hasOtherNamesakes
      for (const peer of arrived) remember(peer, Number.NEGATIVE_INFINITY)
      sorted = [...registered.values()].sort((a, b) => (a.process < b.process ? -1 : 1))
      return true
    },
    addressOf(process, registrySyncedAtMs) {
      const last = remembered.get(process)
      if (last !== undefined && last.atMs + registryLagMs > registrySyncedAtMs) return last.address
      return (registered.get(process) ?? last)?.address
    },
  }
}

function readEntry(text: string, process: string): Peer | undefined {
  try {
    const { format, incarnation, address } = JSON.parse(text) as Record<string, unknown>
    return format === formatVersion ? toPeer(process, incarnation, address) : undefined
  } catch {
    return undefined
  }
}

export function toPeer(process: unknown, incarnation: unknown, address: unknown): Peer | undefined {
  return isShortText(process) && isShortText(incarnation) && isShortText(address)
    ? { process, incarnation, address }
    : undefined
}

const isShortText = (value: unknown): value is string =>
  typeof value === 'string' && value.length > 0 && value.length <= 300
