/**
 * Values that are members of a record, such as the input and the results in the state of a saga. Plain JSON is embedded as it
 * is, and any other value as an `AnnotatedJson`, of which `JSON.stringify` writes only the JSON.
 *
 * Annotations, called `types` in the code, say which parts of the JSON stand for something else (see `annotations.ts`). Those
 * of a record are stored beside it, as a list with one entry for each annotated value. For a record whose member `input` is `{
 * at: new Date(0) }`:
 *
 *     text     {"input":{"at":"1970-01-01T00:00:00.000Z"}}
 *     types    one entry: the path ['input'], a digest of the JSON at that path, and the annotation {".at":"Date"}
 *
 * A process of release 0.6 knows no annotations, and may keep the list while it replaces a value. An entry therefore counts
 * only while its digest matches, so that an old annotation is never applied to a new value.
 */

import { requireLength } from '../../options/arguments.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { sha256Hex } from '../../runtime/sha256.ts'
import { canonicalJson, storedCanonicalJson } from '../canonical-json.ts'
import { isSameValue } from '../same-value.ts'
import { copyPlainJson, type EncodedJson } from './encode.ts'
import { restore } from './restore.ts'
import { joinTypes, splitTypes } from './text.ts'

type Path = readonly (string | number)[]
export type RecordTypes = readonly (readonly [path: Path, digest: string, types: string])[]

/**
 * All copies of the package in a process share the class and the counter. On a singleton node another copy may write the
 * record, and `instanceof` must still recognize its values.
 */
const shared = processWide('values.embedded', () => {
  /**
   * Counts the calls of `toJSON`. If `JSON.stringify` leaves it unchanged, the record has no annotated value, and
   * `stringifyRecord` need not search it.
   */
  const written = { count: 0 }
  class AnnotatedJson {
    readonly json: unknown
    readonly types: string
    readonly digest: string

    constructor(json: unknown, types: string) {
      this.json = json
      this.types = types
      this.digest = sha256Hex(JSON.stringify(json)).slice(0, 12)
    }

    toJSON(): unknown {
      written.count += 1
      return this.json
    }
  }
  return { written, AnnotatedJson }
})
const { written, AnnotatedJson } = shared

/** @returns the embedded form, which shares nothing with other values. */
export function embed({ text, types }: EncodedJson): unknown {
  const json: unknown = JSON.parse(text)
  return types === undefined ? json : new AnnotatedJson(json, types)
}

export const typesOf = (embedded: unknown): string | undefined =>
  embedded instanceof AnnotatedJson ? embedded.types : undefined

/** Only the JSON, for the views of operators, which are sent as JSON. */
export const jsonOf = (embedded: unknown): unknown =>
  embedded instanceof AnnotatedJson ? embedded.json : embedded

export const copyJsonOf = (embedded: unknown): unknown =>
  copyPlainJson(jsonOf(embedded)) ?? JSON.parse(JSON.stringify(embedded))

export const embedText = (joined: string): unknown => embed(splitTypes(joined))

/** The reverse of `embedText`. */
export const embeddedText = (embedded: unknown): string =>
  joinTypes({ text: JSON.stringify(embedded), types: typesOf(embedded) })

/** As `embeddedText`, with the members in the order of their names. @throws {InvalidArgumentError} it is too long. */
export function sortedText(subject: string, embedded: unknown, lengthMax: number): string {
  const text = canonicalJson(subject, embedded, lengthMax)
  const types = typesOf(embedded)
  if (types !== undefined) requireLength(subject, text + types, lengthMax)
  return joinTypes({ text, types })
}

/** A copy of the value. */
export const restoreEmbedded = (embedded: unknown): unknown =>
  restore(copyJsonOf(embedded), typesOf(embedded))

/**
 * Ignores the order of members. If either value has no annotations, only the JSON is compared, because release 0.6 may have
 * stored the same value without them.
 */
export function isSameEmbedded(one: unknown, other: unknown): boolean {
  if (storedCanonicalJson('a value', one) !== storedCanonicalJson('a value', other)) return false
  if (typesOf(one) === undefined || typesOf(other) === undefined) return true
  return isSameValue(restoreEmbedded(one), restoreEmbedded(other))
}

/** @returns the record as JSON, and the annotations of the values in it. */
export function stringifyRecord(record: unknown): { text: string; types?: RecordTypes } {
  const before = written.count
  const text = JSON.stringify(record)
  if (written.count === before) return { text }
  const types: RecordTypes[number][] = []
  const path: (string | number)[] = []
  function search(part: unknown): void {
    if (typeof part !== 'object' || part === null) return
    if (part instanceof AnnotatedJson) return void types.push([[...path], part.digest, part.types])
    for (const key of Array.isArray(part) ? part.keys() : Object.keys(part)) {
      path.push(key)
      search(Reflect.get(part, key))
      path.pop()
    }
  }
  search(record)
  return { text, types }
}

/** Puts the annotations back into a parsed record. */
export function annotateRecord(record: unknown, types: RecordTypes): void {
  for (const [path, digest, valueTypes] of types) {
    const holder = path.slice(0, -1).reduce(ownMember, record)
    const key = path.at(-1) ?? ''
    const json = ownMember(holder, key)
    if (json === undefined) continue
    const annotated = new AnnotatedJson(json, valueTypes)
    if (annotated.digest === digest) Reflect.set(holder as object, key, annotated)
  }
}

function ownMember(holder: unknown, key: string | number): unknown {
  const isOwn = typeof holder === 'object' && holder !== null && Object.hasOwn(holder, key)
  return isOwn ? Reflect.get(holder, key) : undefined
}

/**
 * One text for a record and its annotations, which follow the JSON as whitespace (see `text.ts`). A process of release 0.6
 * drops the annotations when it rewrites the record.
 */
export function recordText(record: object): string {
  const { text, types } = stringifyRecord(record)
  return joinTypes({ text, types: types && JSON.stringify(types) })
}

export function parseRecordText<Parsed>(joined: string): Parsed {
  const { text, types } = splitTypes(joined)
  const record = JSON.parse(text)
  if (types !== undefined) annotateRecord(record, JSON.parse(types))
  return record
}

/** The size of a value or a record in UTF-8, with its annotations. */
export function recordBytes(record: unknown): number {
  const { text, types } = stringifyRecord(record)
  return new TextEncoder().encode(types ? text + JSON.stringify(types) : text).length
}
