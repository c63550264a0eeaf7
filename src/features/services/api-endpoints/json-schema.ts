/**
 * JSON Schema from a Standard Schema (https://standardschema.dev/json-schema), for the descriptions of procedures.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import { encodeJson } from '../../../core/values/json/encode.ts'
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

/** A bigint becomes a string of digits, and no value becomes `null`. @throws {OutcomeUnknownError} JSON would drop a part. */
export function jsonText(value: unknown): string {
  const options = { isForOthers: true, bigintJson: String }
  try {
    return encodeJson('the output', value, options)?.text ?? 'null'
  } catch (cause) {
    // The procedure has run.
    throw new OutcomeUnknownError(errorMessage(cause), { cause })
  }
}
