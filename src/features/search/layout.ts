/**
 * The settings that are stored with an index, and their text. The text is a format.
 */
import type { FieldKind, Fields } from './fields.ts'
import type { SearchLanguage } from './text/languages.ts'

export interface IndexLayout {
  /** Releases up to 0.5 wrote format 1. Format 2 has another analysis, and a B-tree of numbers and dates. */
  readonly format: 1 | 2
  readonly fields: Fields
  readonly language: SearchLanguage | undefined
  readonly shards: number
  readonly copies: number
  /** It was created by a node with `secrets`. Release 0.6 cannot read such documents, so it refuses this layout. */
  readonly isEncrypted: boolean
}

/** The format of new indexes. */
export const currentFormat = 2

export function describeLayout(layout: IndexLayout): string {
  const { format, fields, language, shards, copies, isEncrypted } = layout
  const mapping = [...fields]
    .map(([name, { kind, weight }]) => `${name}: ${kind}${weight === 1 ? '' : ` x${weight}`}`)
    .join(', ')
  const stemming = language === undefined ? '' : `; language ${language}`
  return `format ${format}; shards ${shards}; copies ${copies}; ${mapping}${stemming}${isEncrypted ? '; encrypted' : ''}`
}

/** @returns `undefined` unless `describeLayout` of this release could have written the text. */
export function parseLayout(text: string): IndexLayout | undefined {
  const match =
    /^format ([12]); shards (\d+); copies (\d+); ([^;]+)(?:; language (\w+))?(; encrypted)?$/.exec(
      text,
    )
  if (match === null) return undefined
  const [, format, shards, copies, mapping = '', language, encrypted] = match
  const fields = mapping.split(', ').map((field) => {
    const [name = '', kind, weight = '1'] = field.split(/: | x(?=\d)/)
    return [name, { kind: kind as FieldKind, weight: Number(weight) }] as const
  })
  return {
    format: format === '1' ? 1 : 2,
    fields: new Map(fields),
    language: language as SearchLanguage | undefined,
    shards: Number(shards),
    copies: Number(copies),
    isEncrypted: encrypted !== undefined,
  }
}
