/**
 * Reads a collection of `holdfast move` for an erasure.
 */
import type { TransferItem } from '../../../core/ports/transfer/collection.ts'
import type { CollectionKind } from '../../../core/ports/transfer/transfer.ts'
import { getCollection, readPages, type Store } from '../../move/store.ts'
import type { Erasure } from '../erasure.ts'

export async function* readItems<Item extends TransferItem>(
  store: Store,
  kind: CollectionKind,
  name: string,
): AsyncIterable<Item> {
  const collection = getCollection(store, kind)
  for await (const { items } of readPages((after) => collection.read(name, after)))
    yield* items as readonly Item[]
}

/** A name that cannot be read does not hide the others. */
export async function forEachName(
  erasure: Erasure,
  kind: CollectionKind,
  names: readonly string[],
  search: (name: string) => Promise<void>,
): Promise<void> {
  for (const name of names)
    await erasure.searchIn(`${kind} "${erasure.matcher.mask(name)}"`, () => search(name))
}
