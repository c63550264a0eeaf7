/**
 * The address book of a group of peers: who is registered, and where a process can be reached. A partition may hide the
 * registry, so addresses are remembered after their entry is gone, and learned from messages.
 */
import { type HeardNews, membershipList } from '../registration/membership-list.ts'
import type { Peer } from './contract.ts'

export interface AddressBook {
  current(): readonly Peer[]
  namesakes(): readonly Peer[]
  /** @returns whether `current()` or `namesakes()` changed. */
  apply(news: HeardNews): boolean
  heard(peer: Peer, nowMs: number): void
  /** @param registrySyncedAtMs when the registry's list was last known to be current. */
  addressOf(process: string, registryHeardAtMs: number): string | undefined
}

export const formatVersion = 1
/** The oldest addresses are evicted first. Registered peers stay reachable regardless. */
const rememberedMax = 20_000
/** A restarted process may send messages this long before the registry reports its new address. */
const registryLagMs = 5_000

export function addressBook(prefix: string, self: Peer): AddressBook {
  const list = membershipList({ prefix, read: readEntry })
  const remembered = new Map<string, { readonly address: string; readonly atMs: number }>()
  let registered = new Map([[self.process, self]])
  let sorted: readonly Peer[] = [self]

  /** Other processes with this one's name, by registry key. The membership list has only the newest of each name. */
  const namesakes = new Map<string, Peer>()

  function applyToNamesakes(news: HeardNews): boolean {
    const before = [...namesakes.keys()].join()
    const own = `${prefix}${self.process}/`
    if (news.kind === 'changes') for (const key of news.gone) namesakes.delete(key)
    else namesakes.clear()
    for (const { key, value } of news.kind === 'changes' ? news.put : news.entries) {
      if (!key.startsWith(own) || key.includes('/', own.length)) continue
      const peer = readEntry(value, self.process)
      if (peer === undefined || peer.address === self.address) namesakes.delete(key)
      else namesakes.set(key, peer)
    }
    return before !== [...namesakes.keys()].join()
  }

  function heard({ process, address }: Peer, atMs: number): void {
    remembered.set(process, { address, atMs })
    if (remembered.size > rememberedMax) remembered.delete(remembered.keys().next().value ?? '')
  }

  return {
    heard,
    current: () => sorted,
    namesakes: () => [...namesakes.values()],
    apply(news) {
      const hasOtherNamesakes = applyToNamesakes(news)
      list.apply(news, 0)
      const before = registered
      registered = new Map([...list.present(), self].map((peer) => [peer.process, peer]))
      const arrived = [...registered.values()].filter(({ process, incarnation, address }) => {
        const known = before.get(process)
        return known?.incarnation !== incarnation || known.address !== address
      })
      if (arrived.length === 0 && registered.size === before.size) return hasOtherNamesakes
      for (const peer of arrived) heard(peer, Number.NEGATIVE_INFINITY)
      sorted = [...registered.values()].sort((one, other) => (one.process < other.process ? -1 : 1))
      return true
    },
    addressOf(process, registryHeardAtMs) {
      const last = remembered.get(process)
      if (last !== undefined && last.atMs + registryLagMs > registryHeardAtMs) return last.address
      return (registered.get(process) ?? last)?.address
    },
  }
}

function readEntry(text: string, process: string): Peer | undefined {
  try {
    const { format, incarnation, address } = JSON.parse(text) as Record<string, unknown>
    return format === formatVersion ? peerOf(process, incarnation, address) : undefined
  } catch {
    return undefined
  }
}

export function peerOf(process: unknown, incarnation: unknown, address: unknown): Peer | undefined {
  return isShortText(process) && isShortText(incarnation) && isShortText(address)
    ? { process, incarnation, address }
    : undefined
}

const isShortText = (value: unknown): value is string =>
  typeof value === 'string' && value.length > 0 && value.length <= 300
