/**
 * A `load` returns the fields of its own generation. Where it stands in for another, that one keeps its values of the remaining fields.
 */
import type { StoredDocument } from '../../../../core/ports/search/search-store.ts'
import type { IndexLayout } from '../../layout.ts'
import type { EncodedDocument } from '../contents.ts'

export function carryOverFields(
  own: IndexLayout,
  other: IndexLayout,
  encoded: EncodedDocument,
  previous: StoredDocument | undefined,
): EncodedDocument {
  if (previous === undefined) return encoded
  const [stored, old] = [JSON.parse(encoded.body), JSON.parse(previous.body)]
  const isRemoved = (name: string): boolean =>
    other.fields.has(name) && !own.fields.has(name) && Object(stored.value)[name] === undefined
  const entries = Object.entries(Object(old.value)).filter(([name]) => isRemoved(name))
  if (entries.length === 0) return encoded
  const carried = Object.fromEntries(entries)
  const value = { ...stored.value, ...carried }
  return {
    body: JSON.stringify({ ...stored, value, ...(old.codec && { codec: true }) }),
    document: { ...Object(encoded.document), ...carried },
  }
}
