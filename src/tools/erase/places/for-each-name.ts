/**
 * Searches the names of a collection one by one.
 */
import type { CollectionKind } from '../../../core/ports/transfer/transfer.ts'
import type { Erasure } from '../erasure.ts'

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
