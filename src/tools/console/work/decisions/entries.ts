/**
 * Entries of the lists of decisions, and their order: newest first, then by key.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { Listing } from '../../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import type { WorkQuery } from '../types.ts'

/** Decisions that are stored under one prefix, as `PREFIX NAME/ID`. */
export interface DecisionFamily {
  readonly prefix: string
  listingOf(decision: Decision<never, never>): Listing
}

/** Points to a decision that had some status at this time. */
export interface Pointer {
  readonly key: string
  readonly atMs: number
}

export const comparePointers = (a: Pointer, b: Pointer): number =>
  b.atMs - a.atMs || Number(a.key > b.key) - Number(a.key < b.key)

export function parseKey(key: string): { readonly name: string; readonly id: string } {
  const [, name = '', ...rest] = key.split('/')
  return { name, id: rest.join('/') }
}

export function parseCursor({ after, toMs = Number.MAX_SAFE_INTEGER }: WorkQuery): Pointer {
  if (after === undefined) return { atMs: toMs, key: '' }
  const [, atMs, key] = /^(\d{1,16}):(.*)$/s.exec(after) ?? []
  if (key !== undefined) return { atMs: Number(atMs), key }
  throw new InvalidArgumentError('after is not the `next` of a page of this list')
}

/** Merges sorted sequences, and drops duplicates. */
export async function* mergeSorted(
  sequences: readonly (AsyncIterator<Pointer> | Iterator<Pointer>)[],
): AsyncGenerator<Pointer> {
  const next = async (sequence: (typeof sequences)[number]): Promise<Pointer | undefined> =>
    (await sequence.next()).value
  const heads = await Promise.all(sequences.map(next))
  for (let last: Pointer | undefined; ;) {
    const [first] = heads.filter((head) => head !== undefined).sort(comparePointers)
    if (first === undefined) return
    if (last === undefined || comparePointers(last, first) !== 0) yield first
    last = first
    const at = heads.indexOf(first)
    heads[at] = await next(sequences[at] as (typeof sequences)[number])
  }
}
