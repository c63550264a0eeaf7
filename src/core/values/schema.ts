/**
 * A schema is anything that follows Standard Schema v1 (https://standardschema.dev): zod, valibot,
 * arktype and others. Only the part used here is declared, so Holdfast depends on none of them.
 */

import { errorMessage } from '../errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError, SchemaMismatchError } from '../errors/errors.ts'
import { shownValue } from '../options/arguments.ts'
import { isStackOverflow, isTooDeep, nestingError } from './nesting.ts'
import { describeIssues, type SchemaIssue, withoutValue } from './schema-issues.ts'

export interface Schema<Output> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    validate(value: unknown): SchemaResult<Output> | Promise<SchemaResult<Output>>
  }
}

/** A schema that declares its input type. The property `types` exists only for the compiler. */
export interface TypedSchema<Output, Input> {
  readonly '~standard': Schema<Output>['~standard'] & {
    readonly types?: { readonly input: Input } | undefined
  }
}

/** The type that a schema gives, after defaults and transforms. */
export type SchemaOutput<Given> = Given extends Schema<infer Output> ? Output : never

/** The type that a schema accepts. For a schema that does not declare one, its output type. */
export type SchemaInput<Given> = Given extends { readonly '~standard': infer Standard }
  ? 'types' extends keyof Standard
    ? NonNullable<Standard['types']> extends { readonly input: infer Input }
      ? Input
      : SchemaOutput<Given>
    : SchemaOutput<Given>
  : never

/**
 * The type of an option `schema`. `Input` is inferred from the schema but not required of it, so that an explicit
 * `queue<Order>(…)` accepts every schema that gives an `Order`.
 */
export type SchemaOption<Output, Input> = TypedSchema<Output, Input> | Schema<Output>

export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] }

export type { SchemaIssue }

/** Declared as a method, so that a step can name the type that it takes. */
type UpgradeStep<Next> = { step(old: unknown): Next }['step']

/** The options of every feature that stores or sends values. */
export interface Versioned<Value, Input = unknown> {
  /** Validates values when they are written and when they are read. Writers give its input type; readers get its output. */
  readonly schema?: SchemaOption<Value, Input>
  /** The version of the value's format, 1 to 1_000_000. Default 1. */
  readonly version?: number
  /**
   * Reads values of older versions. A list is a chain: `[oneToTwo, twoToThree]`. In an object, each function gives the
   * present version, as in `{ 1: oneToThree, 2: twoToThree }`, and several need a `schema`.
   */
  readonly upgrade?:
    | { readonly [version: number]: (old: unknown) => Value }
    | readonly [...UpgradeStep<unknown>[], UpgradeStep<Value>]
}

/**
 * Checks that the option is absent or a Standard Schema.
 * @throws {InvalidArgumentError}
 */
export function requireSchema(subject: string, schema: Schema<unknown> | undefined): void {
  if (schema === undefined || typeof schema?.['~standard']?.validate === 'function') return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(schema)}; expected a Standard Schema: zod, valibot, arktype …`,
  )
}

/** The value that caused a `SchemaMismatchError`. It is stored in a closure, so that no log shows it. */
export interface Mismatch {
  readonly value: unknown
  /** The application has asked for the validation itself. */
  readonly isRequested: boolean
}

/** A global symbol, because the adapter that reads it may come from another copy of the package. */
const mismatchKey = Symbol.for('holdfast.mismatch')

function setMismatch(error: object, mismatch: Mismatch): void {
  Reflect.defineProperty(error, mismatchKey, { value: () => mismatch, configurable: true })
}

/**
 * Attaches the value to a mismatch that another process reported. It ignores other errors, and those that already have a
 * value.
 */
export function recordMismatch(error: unknown, value: unknown): void {
  if (!isHoldfastError(error) || error.code !== 'schema-mismatch') return
  if (error.outcome === 'invalid' && mismatchOf(error) === undefined) {
    setMismatch(error, { value, isRequested: false })
  }
}

export function mismatchOf(error: object): Mismatch | undefined {
  return Reflect.get(error, mismatchKey)?.()
}

/**
 * Validates a value with a Standard Schema, and returns the schema's output. Without a schema it returns the value.
 * @param subject Names the value in the error message, such as `payload of queue "orders"`.
 * @throws {SchemaMismatchError} With at most 20 issues in `details.issues`, or with what the schema threw as its
 * cause. Neither quotes the value.
 */
export async function parseForApplication<Output>(
  schema: Schema<Output> | undefined,
  value: unknown,
  subject: string,
): Promise<Output> {
  try {
    return await parseMaybeAsync(schema, value, subject)
  } catch (error) {
    if (isHoldfastError(error)) setMismatch(error, { value, isRequested: true })
    throw error
  }
}

/** Like `parseForApplication`, for validation that Holdfast starts itself. */
export async function parseWith<Output>(
  schema: Schema<Output> | undefined,
  value: unknown,
  subject: string,
): Promise<Output> {
  return parseMaybeAsync(schema, value, subject)
}

/** Like `parseWith`, but returns a promise only for an asynchronous schema, so that callers that preserve order need not yield. */
export function parseMaybeAsync<Output>(
  schema: Schema<Output> | undefined,
  value: unknown,
  subject: string,
): Output | Promise<Output> {
  if (schema === undefined) return value as Output
  try {
    const result = schema['~standard'].validate(value)
    // Not `instanceof Promise`: a schema may bring promises of its own.
    if (!('then' in result)) return unwrapResult(result, value, subject)
    return Promise.resolve(result)
      .then((settled) => unwrapResult(settled, value, subject))
      .catch((error: unknown) => {
        throw schemaFailure(subject, error, value)
      })
  } catch (error) {
    throw schemaFailure(subject, error, value)
  }
}

function schemaFailure(subject: string, thrown: unknown, value: unknown): unknown {
  if (isHoldfastError(thrown)) return thrown
  if (isStackOverflow(thrown) && isTooDeep(value)) return nestingError(subject)
  const cause = withoutValue(thrown, value)
  const message = `${subject} could not be validated, because its schema threw: ${errorMessage(cause)}`
  return new SchemaMismatchError(message, { cause })
}

function unwrapResult<Output>(
  result: SchemaResult<Output>,
  value: unknown,
  subject: string,
): Output {
  if (result.issues === undefined) return result.value
  const issues = describeIssues(result.issues.slice(0, 20), value)
  const error = new SchemaMismatchError(`${subject} does not match its schema: ${issues[0]}`, {
    details: { issues },
  })
  setMismatch(error, { value, isRequested: false })
  throw error
}
