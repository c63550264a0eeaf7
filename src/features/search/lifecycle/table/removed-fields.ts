/**
 * A `load` returns the fields of its own generation. Where it stands in for another, that one keeps its values of the remaining fields.
 */

import type { StoredDocument } from '../../../../core/ports/search/search-store.ts'
import { encodeJson } from '../../../../core/values/json/encode.ts'
import { restore } from '../../../../core/values/json/restore.ts'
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
  const [value, oldValue] = [stored, old].map((one) => Object(restore(one.value, one.types)))
  const isRemoved = (name: string): boolean =>
    other.fields.has(name) && !own.fields.has(name) && value[name] === undefined
  const entries = Object.entries(oldValue).filter(([name]) => isRemoved(name))
  if (entries.length === 0) return encoded
  const carried = Object.fromEntries(entries)
  const { text = '', types } = encodeJson('a document', { ...value, ...carried }) ?? {}
  const codec = stored.codec ?? old.codec
  return {
    body: JSON.stringify({ version: stored.version, value: JSON.parse(text), types, codec }),
    document: { ...Object(encoded.document), ...carried },
  }
}
