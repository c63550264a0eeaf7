/**
 * A service is a list of procedures with the types of what goes in and out: plain data that both sides
 * import, so that neither needs generated code and the compiler sees a wrong call before anyone makes it.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { AsStored } from '../../../core/values/codec.ts'
import { requireSchema, type Schema, type SchemaOption } from '../../../core/values/schema.ts'
import type { Codec } from './codec.ts'
import type { Compression } from './compression.ts'
import { msgpackName } from './msgpack.ts'
import { isStream } from './streaming/stream-schema.ts'

const procedureNames = optionNames<ProcedureOptions<unknown, unknown>>(
  { input: true, output: true, idempotent: true, oneWay: true, ordered: true },
  { schema: 'input', request: 'input', response: 'output' },
)

const serviceNames = optionNames<ServiceOptions<Procedures>>(
  { version: true, codec: true, compression: true, procedures: true },
  { methods: 'procedures' },
)

/** `Input` and `Output` are what arrives. `Sent` and `Returned` are what callers and handlers give, where that differs. */
export interface Procedure<Input, Output, Sent = unknown, Returned = unknown> {
  /** Checked by the server on arrival. Without one the value comes as it was sent. */
  readonly input?: Schema<Input> | undefined
  /** Checked by the client on arrival. */
  readonly output?: Schema<Output> | undefined
  /** Whether a call may be retried after an unknown outcome. */
  readonly idempotent: boolean
  readonly oneWay?: boolean
  readonly ordered?: boolean
  /** Only for type inference; absent at run time. */
  readonly '~types'?: {
    readonly input: Input
    readonly output: Output
    readonly sent: Sent
    readonly returned: Returned
  }
}

export interface ProcedureOptions<Input, Output, Sent = unknown, Returned = unknown> {
  /**
   * A Standard Schema or `streamOf(…)`. The server validates the input before the handler runs.
   * @defaultValue no validation
   */
  readonly input?: SchemaOption<Input, Sent>
  /**
   * A Standard Schema or `streamOf(…)`. The client validates the output.
   * @defaultValue no validation
   */
  readonly output?: SchemaOption<Output, Returned>
  /**
   * Declares the handler idempotent, so that clients also retry after an unknown outcome. Otherwise it runs at most once
   * for a call.
   * @defaultValue false
   */
  readonly idempotent?: boolean
  /**
   * Fire and forget: the call resolves when the handler starts, and the caller never learns the result. It excludes
   * `output` and streams.
   * @defaultValue false
   */
  readonly oneWay?: boolean
  /**
   * Runs calls with the same `key` option one at a time across all servers, and those of one client in the order in
   * which they were made. All ordered procedures of a service share the keys. It excludes streams.
   * @defaultValue false
   */
  readonly ordered?: boolean
}

/** Defines a procedure without schemas whose types have instances of classes. Without a `codec` they arrive as plain data. */
export function procedure<Input = void, Output = void>(
  ...options: IfChanged<
    [Input, Output],
    [
      options?: Pick<ProcedureOptions<Input, Output>, 'idempotent' | 'oneWay' | 'ordered'> &
        Unchecked,
    ]
  >
): Procedure<Input, Output> & Unchecked
/**
 * Defines a procedure. `input` and `output` validate what goes in and comes out: the sender gives a schema's input type, and
 * the receiver gets its output type.
 */
export function procedure<Input = void, Output = void, Sent = unknown, Returned = unknown>(
  options?: ProcedureOptions<Input, Output, Sent, Returned>,
): Procedure<Input, Output, Sent, Returned>
export function procedure(
  options: ProcedureOptions<unknown, unknown> = {},
): Procedure<unknown, unknown> {
  requireOptions('options of a procedure', options)
  const { input, output, idempotent = false, oneWay = false, ordered = false } = options
  requireSchema('input of a procedure', input)
  requireSchema('output of a procedure', output)
  requireBoolean('idempotent of a procedure', idempotent)
  requireBoolean('oneWay of a procedure', oneWay)
  if (oneWay && (output !== undefined || isStream(input))) {
    throw new InvalidArgumentError(
      'a oneWay procedure has an output or a stream; expected one input at most',
    )
  }
  requireBoolean('ordered of a procedure', ordered)
  if (ordered && (isStream(input) || isStream(output))) {
    throw new InvalidArgumentError(
      'an ordered procedure has a stream; expected one input and one output at most',
    )
  }
  requireKnownOptions('procedure()', options, procedureNames)
  return { input, output, idempotent, oneWay, ...(ordered && { ordered }) }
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
   * Raise it for incompatible changes. Clients find only processes that serve their version, and a process can serve
   * several. 1 to 65_535.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * `msgpack(msgpackr)` sends MessagePack. A server that has it still answers JSON clients.
   * @defaultValue JSON
   */
  readonly codec?: Codec
  /**
   * `gzip(zlib)` compresses messages. A server that has it still answers clients that do not.
   * @defaultValue none
   */
  readonly compression?: Compression
  /** The procedures by name. `close`, `then`, `constructor` and `toJSON` are reserved. */
  readonly procedures: P
}

export type InputOf<P> = P extends Procedure<infer Input, unknown> ? Input : never
export type OutputOf<P> = P extends Procedure<unknown, infer Output> ? Output : never

/** What a caller passes. */
export type SentOf<P> =
  P extends Procedure<infer Input, unknown, infer Sent> ? Given<Sent, Input> : never
/** What a handler returns. */
export type ReturnedOf<P> =
  P extends Procedure<unknown, infer Output, unknown, infer Returned>
    ? Given<Returned, Output>
    : never

type Given<Declared, Arrived> = unknown extends Declared ? Arrived : Declared
type Unchecked = { readonly input?: undefined; readonly output?: undefined }

/** Selects an overload. Types that are kept and unresolved type parameters do not match it, and get the next one. */
type IfChanged<Value, Parameters extends unknown[]> = [Value, AsStored<Value>] extends [
  AsStored<Value>,
  Value,
]
  ? [never, never]
  : Parameters
type IfAnyUnchecked<P> = [Extract<P[keyof P], Unchecked>] extends [never] ? [never] : []

type StoredProcedures<P extends Procedures> = {
  readonly [Name in keyof P]: P[Name] extends Unchecked
    ? Procedure<
        AsStored<InputOf<P[Name]>>,
        AsStored<OutputOf<P[Name]>>,
        InputOf<P[Name]> | AsStored<InputOf<P[Name]>>,
        OutputOf<P[Name]> | AsStored<OutputOf<P[Name]>>
      >
    : P[Name]
}

const nameLengthMax = 100
const namePattern = /^[A-Za-z][A-Za-z0-9._-]*$/
/** A client is an object with one method for each procedure, so these names are taken. */
const reserved: ReadonlySet<string> = new Set(['close', 'then', 'constructor', 'toJSON'])

/** Defines a service in which some procedures have instances of classes, which arrive as plain data. */
export function service<P extends Procedures>(
  name: string,
  options: Omit<ServiceOptions<P>, 'codec'> & { readonly codec?: undefined },
  ...none: IfAnyUnchecked<NoInfer<P>>
): Service<StoredProcedures<P>>
/**
 * Defines a service, which both its clients and its servers import.
 *
 * @param name 1 to 100 letters, digits, `.`, `_` or `-`, beginning with a letter.
 * @throws {InvalidArgumentError} a name or the version is outside its range.
 */
export function service<P extends Procedures>(name: string, options: ServiceOptions<P>): Service<P>
export function service(
  name: string,
  options: Omit<Service<Procedures>, 'name' | 'version'> & { readonly version?: number },
): Service<Procedures> {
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
  requireNamed(`codec of the service "${name}"`, codec, msgpackName, 'msgpack(msgpackr)')
  requireNamed(`compression of the service "${name}"`, compression, 'gzip', 'gzip(zlib)')
  requireKnownOptions(`the service "${name}"`, options, serviceNames)
  return { name, version, procedures, codec, compression }
}

function requireNamed(
  subject: string,
  value: { readonly name: string } | undefined,
  name: string,
  expected: string,
): void {
  if (value === undefined || (typeof value === 'object' && value?.name === name)) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}

/** @throws {InvalidArgumentError} it was not made by `service()`. */
export function requireService(value: Service<Procedures>): void {
  if (typeof value?.name === 'string' && typeof value.procedures === 'object') return
  throw new InvalidArgumentError(
    `the service is ${shownValue(value)}; expected what service('inventory', { … }) returns`,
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
    `${subject} is "${name}"; expected letters, digits, ".", "_" or "-", beginning with a letter`,
  )
}
