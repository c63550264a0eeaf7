/**
 * From a user's document to what a shard stores.
 */
import { requireText } from '../../core/options/arguments.ts'
import type { FieldValue, IndexedDocument } from '../../core/ports/search/search-store.ts'
import type { VersionedValues } from '../../core/values/versioned.ts'
import { type Fields, requireStorable, textsOf, valuesOf } from './fields.ts'
import type { TextAnalysis, WeightedText } from './text/types.ts'

export type Content = Pick<IndexedDocument, 'words' | 'breaks' | 'variants' | 'values'>

/** How one stored index reads documents. `analysis` is `loadAnalysis(format, language)` of its layout. */
export interface Mapping<Document> {
  readonly fields: Fields
  readonly analysis: TextAnalysis
  readonly values: VersionedValues<Document>
}

/** An integer stands for its digits. @throws {InvalidArgumentError} */
export function toDocumentId(index: string, id: string | number | bigint): string {
  const text = typeof id === 'bigint' || Number.isSafeInteger(id) ? String(id) : (id as string)
  requireText(`id in "${index}"`, text, 128)
  requireStorable(`id in "${index}"`, text, 128)
  return text
}

/** @throws {InvalidArgumentError} a field holds something else than its kind. */
export function extractContent(fields: Fields, analysis: TextAnalysis, document: unknown): Content {
  const texts: WeightedText[] = []
  const values: Record<string, FieldValue[]> = {}
  for (const [name, { kind, weight }] of fields) {
    if (kind === 'text') for (const text of textsOf(document, name)) texts.push({ text, weight })
    else {
      const found = valuesOf(document, name, kind)
      if (found.length > 0) values[name] = found
    }
  }
  return { values, ...analysis.index(texts) }
}
