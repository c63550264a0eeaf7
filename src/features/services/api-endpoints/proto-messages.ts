/**
 * Protocol Buffers messages from JSON Schema, and values to and from their JSON form. What has no equal there, such as a
 * union or a record, is a `google.protobuf.Value`.
 *
 * The number of a field is a hash of its name. So fields may be added, removed and reordered, and old clients still read
 * the right ones. These rules are a wire format: see docs/internals/design/services.md.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import type { JsonSchema } from './json-schema.ts'

export interface ProtoMessage {
  readonly name: string
  readonly fields: readonly ProtoField[]
  /** The value is no object, so it stands in the only field, `value`. */
  readonly isWrapper: boolean
}

export interface ProtoField {
  readonly name: string
  readonly number: number
  /** A scalar, `anyValue`, or a message. */
  readonly type: string | ProtoMessage
  readonly isRepeated: boolean
  /** What an absent field means. Clients do not send a zero unless the field is `optional`. */
  readonly absent: 'zero' | 'null' | 'undefined'
}

export const anyValue: string = 'google.protobuf.Value'
const scalars: Readonly<Record<string, string>> = {
  string: 'string',
  boolean: 'bool',
  integer: 'int64',
  number: 'double',
}
const zeros: Readonly<Record<string, unknown>> = { string: '', bool: false, int64: 0, double: 0 }

export function pascalCase(name: string): string {
  return name.replace(/(?:^|[._-]+)(.?)/g, (_, first: string) => first.toUpperCase())
}

/** @throws {ConfigurationError} two fields have one number. */
export function protoMessage(name: string, schema: JsonSchema | undefined): ProtoMessage {
  if (schema === undefined) return { name, fields: [], isWrapper: false }
  const type = toProtoType(name, schema)
  if (typeof type !== 'string') return type
  return { name, fields: [toProtoField(name, 'value', schema, true)], isWrapper: true }
}

function toProtoType(name: string, schema: JsonSchema): ProtoField['type'] {
  const { type, properties, required = [], additionalProperties } = schema
  if (type !== 'object') return scalars[String(type)] ?? anyValue
  if (properties === undefined || additionalProperties) return anyValue
  if (!Object.keys(properties).every((key) => /^[a-z_]\w*$/i.test(key))) return anyValue
  const fields = Object.entries(properties).map(([key, property]) =>
    toProtoField(name, key, property, required.includes(key)),
  )
  const duplicate = fields.find(
    (field) => fields.find(({ number }) => number === field.number) !== field,
  )
  if (duplicate === undefined) return { name, fields, isWrapper: false }
  throw new ConfigurationError(
    `"${duplicate.name}" of ${name} has the number of another field; rename it`,
  )
}

function toProtoField(
  owner: string,
  name: string,
  schema: JsonSchema,
  isRequired: boolean,
): ProtoField {
  // JSON Schema writes a union as `anyOf`, or as a list of types.
  const choices = schema.anyOf ?? [schema.type ?? ''].flat().map((type) => ({ ...schema, type }))
  const [first = {}, ...others] = choices.filter(({ type }) => type !== 'null')
  const isNullable = choices.some(({ type }) => type === 'null')
  // A field cannot tell `null` from absent, nor a list either of them from empty; a Value can.
  const hasOwnType = others.length === 0 && (isRequired || !isNullable)
  // The empty schema becomes a Value.
  const only = hasOwnType ? first : {}
  const isList = only.type === 'array' && !only.prefixItems
  const isRepeated = isList && !isNullable
  const hash = Number.parseInt(sha256Hex(name).slice(0, 6), 16)
  const missing = isNullable ? 'null' : 'zero'
  return {
    name,
    number: 20_000 + hash, // above the reserved numbers; a tag has at most four bytes
    type: toProtoType(`${owner}_${name}`, isRepeated ? (only.items ?? {}) : only),
    isRepeated,
    absent: isRequired ? missing : 'undefined',
  }
}

/** The value that the schema expects, from the JSON form of a message. */
export function plainValue({ fields, isWrapper }: ProtoMessage, json: unknown): unknown {
  const sent = new Map(Object.entries(json as object))
  const entries = fields.flatMap((field) => {
    const value = sent.has(field.name)
      ? decodeField(field, sent.get(field.name))
      : absentValue(field)
    return value === undefined ? [] : [[field.name, value]]
  })
  return isWrapper ? entries[0]?.[1] : Object.fromEntries(entries)
}

function decodeField({ type, isRepeated }: ProtoField, json: unknown): unknown {
  const decodeItem = (item: unknown): unknown => {
    if (typeof type !== 'string') return plainValue(type, item)
    // Digits that a number would round stay a string, which the schema refuses.
    return type === 'int64' && Number.isSafeInteger(Number(item)) ? Number(item) : item
  }
  return isRepeated ? (json as unknown[]).map(decodeItem) : decodeItem(json)
}

function absentValue({ type, isRepeated, absent }: ProtoField): unknown {
  if (absent !== 'zero') return absent === 'null' ? null : undefined
  if (isRepeated) return []
  return typeof type === 'string' ? zeros[type] : undefined
}
