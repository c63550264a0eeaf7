/**
 * JSON Schema from a Standard Schema (https://standardschema.dev/json-schema), for the descriptions of procedures.
 */
import type { Schema } from '../../../core/values/schema.ts'

/** The keywords that are read here. */
export interface JsonSchema {
  readonly type?: string | readonly string[]
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly required?: readonly string[]
  readonly additionalProperties?: JsonSchema | boolean
  readonly items?: JsonSchema
  readonly prefixItems?: readonly JsonSchema[]
  readonly anyOf?: readonly JsonSchema[]
}

type Side = 'input' | 'output'
type Converter = Record<Side, (options: { target: string }) => JsonSchema & { $schema?: string }>

/** `{}`, which means any value, if the library offers none or cannot express this one. The schema still checks. */
export function jsonSchemaOf(schema: Schema<unknown> | undefined, side: Side): JsonSchema {
  const { jsonSchema } = (schema?.['~standard'] ?? {}) as { jsonSchema?: Converter }
  try {
    const { $schema: _, ...result } = jsonSchema?.[side]({ target: 'draft-2020-12' }) ?? {}
    return result
  } catch {
    return {}
  }
}

/** A bigint becomes a string of digits, and no value becomes `null`. */
export function jsonText(value: unknown): string {
  return JSON.stringify(value ?? null, (_, part) => (typeof part === 'bigint' ? `${part}` : part))
}
