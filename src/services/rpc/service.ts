/**
 * A service is a list of procedures with the types of what goes in and out: plain data that both sides
 * import, so that neither needs generated code and the compiler sees a wrong call before anyone makes it.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import { keepUnknownOptions, reportKeptOptions } from '../../ports/options/kept-options.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { Schema } from '../../ports/schema.ts'
import { requireSchema } from '../../ports/schema.ts'
import type { Codec } from './codec.ts'
import type { Compression } from './compression.ts'
import { msgpackName } from './msgpack.ts'
import { isStream } from './streaming/stream-schema.ts'

const procedureNames = optionNames<ProcedureOptions<unknown, unknown>>(
  { input: true, output: true, idempotent: true, oneWay: true },
  { schema: 'input', request: 'input', response: 'output' },
)

const serviceNames = optionNames<ServiceOptions<Procedures>>(
  { version: true, codec: true, compression: true, procedures: true },
  { methods: 'procedures' },
)

export interface Procedure<Input, Output> {
  /** Checked by the server on arrival. Without one the value comes as it was sent. */
  readonly input?: Schema<Input> | undefined
  /** Checked by the client on arrival. */
  readonly output?: Schema<Output> | undefined
  /** Executing it twice is as good as once, so that a retry is allowed when the outcome is unknown. */
  readonly idempotent: boolean
  readonly oneWay?: boolean
}

export interface ProcedureOptions<Input, Output> {
  readonly input?: Schema<Input>
  readonly output?: Schema<Output>
  /** Default `false`: at most once. */
  readonly idempotent?: boolean
  /** The call resolves when the handler begins. How it ends, the caller never learns. Default `false`. */
  readonly oneWay?: boolean
}

/** What goes in and comes out is checked by `input` and `output`; their types are inferred. Without them: nothing. */
export function procedure<Input = void, Output = void>(
  options: ProcedureOptions<Input, Output> = {},
): Procedure<Input, Output> {
  requireOptions('options of a procedure', options)
  const { input, output, idempotent = false, oneWay = false } = options
  requireSchema('input of a procedure', input)
  requireSchema('output of a procedure', output)
  requireBoolean('idempotent of a procedure', idempotent)
  requireBoolean('oneWay of a procedure', oneWay)
  if (oneWay && (output !== undefined || isStream(input))) {
    throw new InvalidArgumentError(
      'a oneWay procedure has an output or a stream; expected one input at most',
    )
  }
  const made = { input, output, idempotent, oneWay }
  return keepUnknownOptions('procedure()', options, procedureNames, made)
}

export type Procedures = Readonly<Record<string, Procedure<unknown, unknown>>>

export interface Service<P extends Procedures> {
  readonly name: string
  readonly version: number
  readonly codec?: Codec | undefined
  readonly compression?: Compression | undefined
  readonly procedures: P
}

export interface ServiceOptions<P extends Procedures> {
  /**
   * 1 to 65_535, default 1. Raise it for incompatible changes: callers of a version find only processes that serve it, and
   * a process can serve both while callers move.
   */
  readonly version?: number
  /** `msgpack(msgpackr)`. Default: JSON. A server that has it still answers callers that do not. */
  readonly codec?: Codec
  /** `gzip(zlib)`, likewise. Default: none. */
  readonly compression?: Compression
  readonly procedures: P
}

export type InputOf<P> = P extends Procedure<infer Input, unknown> ? Input : never
export type OutputOf<P> = P extends Procedure<unknown, infer Output> ? Output : never

const nameLengthMax = 100
const namePattern = /^[A-Za-z][A-Za-z0-9._-]*$/
/** A client is an object with one method for each procedure, so these names are taken. */
const reserved: ReadonlySet<string> = new Set(['close', 'then', 'constructor', 'toJSON'])

/**
 * @param name 1 to 100 letters, digits, `.`, `_` or `-`, beginning with a letter.
 * @throws {InvalidArgumentError} a name or the version is outside its range.
 */
export function service<P extends Procedures>(
  name: string,
  options: ServiceOptions<P>,
): Service<P> {
  requireName('name of the service', name)
  const { version = 1, procedures, codec, compression } = options ?? {}
  requireInteger(`version of the service "${name}"`, version, 1, 65_535)
  if (typeof procedures !== 'object' || procedures === null || Array.isArray(procedures)) {
    throw new InvalidArgumentError(
      `procedures of the service "${name}" are ${shownValue(procedures)}; expected { read: procedure({ … }) }`,
    )
  }
  for (const procedureName of Object.keys(procedures)) {
    requireName('name of the procedure', procedureName)
    if (reserved.has(procedureName)) {
      throw new InvalidArgumentError(`procedure "${procedureName}" has a reserved name`)
    }
  }
  requireMade(`codec of the service "${name}"`, codec, msgpackName, 'msgpack(msgpackr)')
  requireMade(`compression of the service "${name}"`, compression, 'gzip', 'gzip(zlib)')
  const made = { name, version, procedures, codec, compression }
  return keepUnknownOptions(`the service "${name}"`, options, serviceNames, made)
}

/** Reports the unknown options of a service and of what it was made from. */
export function reportServiceOptions(node: MisuseContext, given: Service<Procedures>): void {
  reportKeptOptions(node, given, given.compression, ...Object.values(given.procedures))
}

function requireMade(
  subject: string,
  given: { readonly name: string } | undefined,
  name: string,
  expected: string,
): void {
  if (given === undefined || (typeof given === 'object' && given?.name === name)) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(given)}; expected ${expected}`)
}

/** @throws {InvalidArgumentError} it was not made by `service()`. */
export function requireService(given: Service<Procedures>): void {
  if (typeof given?.name === 'string' && typeof given.procedures === 'object') return
  throw new InvalidArgumentError(
    `the service is ${shownValue(given)}; expected what service('inventory', { … }) returns`,
  )
}

/** Later versions are registered apart, so that no caller is sent to a process that does not know its version. */
export function registeredName({ name, version }: Service<Procedures>): string {
  return version === 1 ? name : `${name}@${version}`
}

function requireName(subject: string, name: string): void {
  requireText(subject, name, nameLengthMax)
  if (namePattern.test(name)) return
  throw new InvalidArgumentError(
    `${subject} "${name}" ; expected letters, digits, ".", "_" or "-", beginning with a letter`,
  )
}
