/**
 * The routing table of Kademlia: one k-bucket for each power of two of the XOR distance. So a member knows all of its
 * neighbours, and a few members in each region further away.
 */
import type { KademliaView } from './types.ts'

export interface Member {
  readonly address: string
  readonly id: number
}

export interface Contact extends Member {
  incarnation: number
  lastSeenMs: number
}

/** A total order on which all members agree: the address decides between equal ids. */
function isCloser(target: number, first: Member, other: Member): boolean {
  if (first.id === other.id) return first.address < other.address
  return (first.id ^ target) >>> 0 < (other.id ^ target) >>> 0
}

/** Inserts into a list that is sorted by distance. */
export function insertByDistance<Item extends Member>(
  sorted: Item[],
  target: number,
  item: Item,
): void {
  let index = sorted.length
  for (; index > 0 && isCloser(target, item, sorted[index - 1] as Item); index--) {
    sorted[index] = sorted[index - 1] as Item
  }
  sorted[index] = item
}

export function closestOf(members: Iterable<Member>, target: number, count: number): Member[] {
  const closest: Member[] = []
  for (const member of members) {
    if (closest.length === count) {
      if (!isCloser(target, member, closest[count - 1] as Member)) continue
      closest.pop()
    }
    insertByDistance(closest, target, member)
  }
  return closest
}

export class RoutingTable {
  readonly contacts: Map<string, Contact> = new Map()
  private readonly buckets = new Map<number, Contact[]>()
  private readonly ownId: number
  private readonly bucketSize: number

  constructor(ownId: number, bucketSize: number) {
    this.ownId = ownId
    this.bucketSize = bucketSize
  }

  /** 0 to 31. */
  indexOf(id: number): number {
    return 31 - Math.clz32((id ^ this.ownId) | 1)
  }

  hasCapacity(id: number): boolean {
    return this.bucketOf(id).length < this.bucketSize
  }

  /** Searches the bucket of this id, which must not be empty. */
  leastRecentlySeen(id: number): Contact {
    return this.bucketOf(id).reduce((first, other) =>
      other.lastSeenMs < first.lastSeenMs ? other : first,
    )
  }

  add(contact: Contact): void {
    this.contacts.set(contact.address, contact)
    this.buckets.set(this.indexOf(contact.id), [...this.bucketOf(contact.id), contact])
  }

  remove(contact: Contact): void {
    this.contacts.delete(contact.address)
    const rest = this.bucketOf(contact.id).filter((other) => other !== contact)
    this.buckets.set(this.indexOf(contact.id), rest)
  }

  closest(target: number, count: number): Member[] {
    // Each contact in the target's bucket is closer to it than all other contacts are.
    const bucket = this.bucketOf(target)
    return closestOf(bucket.length >= count ? bucket : this.contacts.values(), target, count)
  }

  /** Are fewer than `count` contacts closer to the target than this member? */
  isAmongClosest(member: Member, target: number, count: number): boolean {
    let closer = 0
    for (const contact of this.contacts.values()) {
      if (!isCloser(target, contact, member)) continue
      closer += 1
      if (closer === count) return false
    }
    return true
  }

  view(): KademliaView['buckets'] {
    return [...this.buckets]
      .filter(([, bucket]) => bucket.length > 0)
      .sort(([first], [other]) => first - other)
      .map(([index, bucket]) => ({
        index,
        contacts: bucket
          .toSorted((first, other) => first.lastSeenMs - other.lastSeenMs)
          .map(({ address }) => address),
      }))
  }

  private bucketOf(id: number): readonly Contact[] {
    return this.buckets.get(this.indexOf(id)) ?? []
  }
}
