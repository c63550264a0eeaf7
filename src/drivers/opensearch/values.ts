/**
 * The values of fields as OpenSearch's keywords, from which a facet gives a number back as a number. This is a format.
 */
import type { FieldValue, ShardDefinition } from '../../core/ports/search/search-store.ts'
import { hasNumberIndex } from '../shared/search/inverted-index.ts'

export type EncodeValue = (value: FieldValue) => string

/** Format 1 stores JSON. Format 2 only puts `'` before a text, so that keywords sort as on the other engines. */
export function encoderOf(definition: ShardDefinition): EncodeValue {
  const keepsOrder = hasNumberIndex(definition)
  return (value) => (keepsOrder && typeof value === 'string' ? `'${value}` : JSON.stringify(value))
}

export const decodeValue = (text: string): FieldValue =>
  text.startsWith("'") ? text.slice(1) : JSON.parse(text)
