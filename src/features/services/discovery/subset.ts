/**
 * A thousand clients that each connect to a thousand endpoints are a million connections. A subset
 * gives each client a few, so that every endpoint is in about as many subsets as any other.
 *
 * Clients are numbered and take turns: in each round the endpoints are shuffled, the same way for all,
 * and dealt out, so that each endpoint goes to at most one client of the round. (Google SRE book,
 * chapter 20, "Deterministic subsetting".) The shuffle sorts by hash, so that an endpoint that comes or
 * goes moves the border between neighbours by one, and not everything.
 */
import { requireInteger, requireText } from '../../../core/options/arguments.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import { byRelease, type Endpoint, type EndpointSource } from '../endpoint.ts'

export interface SubsetOptions {
  /** How many endpoints of each release to keep, 1 to 10_000. All, if there are no more than these. */
  readonly size: number
  /**
   * Which client this is. Numbered 0, 1, 2, … the subsets are even to one client per endpoint and
   * round; a text is hashed to a number, and they are even only on average.
   */
  readonly clientId: number | string
}

export interface Subset extends EndpointSource {
  /**
   * Adds a spare for each member that fails, and replaces spares that fail. The member stays, so that its recovery is noticed.
   * Subscribers hear of a change before this returns.
   */
  replaceFailing?(isFailing: (id: string) => boolean): void
}

/** The endpoints of one release. */
interface Group {
  readonly members: readonly Endpoint[]
  spares: readonly Endpoint[]
  /** The next spare is first. */
  readonly unused: Endpoint[]
}

/** @throws {InvalidArgumentError} */
export function subset(source: EndpointSource, options: SubsetOptions): Subset {
  const { size, clientId } = options
  requireInteger('size', size, 1, 10_000)
  if (typeof clientId === 'string') requireText('clientId', clientId, 200)
  else requireInteger('clientId', clientId, 0, 4_294_967_295)
  const client = typeof clientId === 'string' ? hash(clientId, 0) : clientId
  let from: readonly Endpoint[] | undefined
  let chosen: readonly Endpoint[] = []
  let groups: readonly Group[] = []
  const changes = subscribers()

  function groupOf(all: readonly Endpoint[]): Group {
    const members = choose(all, size, client)
    const taken = new Set(members)
    const others = shuffle(all, client).filter((one) => one.weight > 0 && !taken.has(one))
    const inUse = new Set(groups.flatMap(({ spares }) => spares.map(({ id }) => id)))
    const spares = others.filter(({ id }) => inUse.has(id))
    return { members, spares, unused: others.filter(({ id }) => !inUse.has(id)) }
  }

  function collect(): void {
    const next = groups.flatMap(({ members, spares }) => [...members, ...spares])
    const isSame =
      next.length === chosen.length && next.every((endpoint, at) => endpoint === chosen[at])
    if (!isSame) chosen = Object.freeze(next)
  }

  return {
    endpoints() {
      const all = source.endpoints()
      if (all !== from) {
        // Else some clients would know only the canary, and others not know it.
        groups = [...byRelease(all).values()].map(groupOf)
        collect()
        from = all
      }
      return chosen
    },
    subscribe(changed) {
      const subscriptions = [source.subscribe(changed), changes.add(changed)]
      return () => {
        for (const unsubscribe of subscriptions) unsubscribe()
      }
    },
    replaceFailing(isFailing) {
      for (const group of groups) {
        if (!updateSpares(group, isFailing)) continue
        collect()
        changes.notify()
      }
    },
  }
}

/** @returns whether they changed. */
function updateSpares(group: Group, isFailing: (id: string) => boolean): boolean {
  const { members, spares, unused } = group
  if (spares.length + unused.length === 0) return false
  let needed = 0
  for (const { id, weight } of members) if (weight === 0 || isFailing(id)) needed += 1
  if (needed + spares.length === 0) return false
  const working = spares.filter(({ id }) => !isFailing(id))
  const failing = spares.filter(({ id }) => isFailing(id))
  const added = unused.splice(0, Math.max(0, needed - working.length))
  const ranked = [...working, ...added, ...failing]
  group.spares = ranked.slice(0, needed)
  unused.push(...ranked.slice(needed))
  return added.length > 0 || ranked.length > needed
}

function choose(all: readonly Endpoint[], size: number, client: number): Endpoint[] {
  const subsets = Math.floor(all.length / size)
  if (subsets <= 1) return all.length <= size ? [...all] : shuffle(all, client).slice(0, size)
  const start = (client % subsets) * size
  return shuffle(all, Math.floor(client / subsets)).slice(start, start + size)
}

function shuffle(all: readonly Endpoint[], round: number): Endpoint[] {
  return all
    .map((endpoint) => ({ endpoint, place: hash(endpoint.id, round) }))
    .sort((a, b) => a.place - b.place || (a.endpoint.id < b.endpoint.id ? -1 : 1))
    .map(({ endpoint }) => endpoint)
}

/** FNV-1a, finished as MurmurHash3: 32 bits, the same on every machine and in every version. */
function hash(text: string, salt: number): number {
  let value = 0x811c9dc5 ^ Math.imul(salt + 1, 0x9e3779b9)
  for (let index = 0; index < text.length; index++) {
    value = Math.imul(value ^ text.charCodeAt(index), 0x01000193)
  }
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return (value ^ (value >>> 16)) >>> 0
}
