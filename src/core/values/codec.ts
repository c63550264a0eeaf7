/**
 * The encoding of stored and sent values. The default is JSON, and readers get `AsJson<Value>`. With a codec, they get the
 * original type.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import { shownValue } from '../options/arguments.ts'

/** Turns values into JSON values and back. `lossless` from `holdfast/codecs` is one. */
export interface Codec {
  /** @returns a JSON value. */
  encode(value: unknown): unknown
  /** Also gets the plain JSON values that were stored before the codec was turned on. */
  decode(stored: unknown): unknown
}

type Dropped = undefined | symbol | ((...parameters: never) => unknown)
type Emptied = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | RegExp | ArrayBuffer
type JsonValue =
  | string
  | number
  | boolean
  | null
  | undefined
  | readonly JsonValue[]
  | { readonly [key: string]: JsonValue }

/** The type of a value after `JSON.stringify` and `JSON.parse`: a `Date` is a `string`, a `Map` is empty, methods are gone. */
export type AsJson<Value, Kept = never> = unknown extends Value
  ? Value
  : // biome-ignore lint/suspicious/noConfusingVoidType: a function that returns nothing still does
    Value extends JsonValue | Kept | void
    ? Value
    : Value extends { toJSON(): infer Json }
      ? Json
      : Value extends Emptied
        ? Record<never, never>
        : Value extends bigint
          ? never
          : Value extends Dropped
            ? undefined
            : Value extends readonly unknown[]
              ? { [Index in keyof Value]: AsJson<Value[Index], Kept> }
              : { [Key in keyof Value as KeptKey<Value, Key>]: AsJson<Value[Key], Kept> }

type KeptKey<Value, Key extends keyof Value> = Key extends symbol
  ? never
  : unknown extends Value[Key]
    ? Key
    : [Value[Key]] extends [undefined]
      ? Key
      : [Value[Key]] extends [Dropped]
        ? never
        : Key

/** The type that a reader gets, given the type of the option `codec`. */
export type Arrived<Value, Chosen> = [Chosen] extends [Codec] ? Value : AsJson<Value>

/**
 * `Then` if JSON is known to change `Value`. As the type of a parameter, it selects an overload that returns `AsJson<Value>`.
 * Plain types and the type parameters of generic wrappers fall through to the next overload, and so stay as they are.
 */
export type IfJsonChanges<Value, Then, Else = never> = unknown extends Value
  ? Then
  : [AsJson<Value>] extends [Value]
    ? Else
    : Then

/**
 * `IfJsonChanges` as the type of a rest parameter that takes no arguments. An overload that does not apply then has the wrong
 * number of parameters, so the compiler leaves it out of its messages, and does not blame a correct argument.
 */
export type OnlyIfJsonChanges<Value> = IfJsonChanges<Value, [], [never]>

/** Options without a schema or a codec, with which readers get plain JSON. */
export interface PlainJson {
  readonly schema?: undefined
  readonly codec?: undefined
}

/** @throws {InvalidArgumentError} it is neither absent nor a codec. */
export function requireCodec(subject: string, codec: Codec | undefined): void {
  if (codec === undefined) return
  if (typeof codec?.encode === 'function' && typeof codec.decode === 'function') return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(codec)}; expected lossless from 'holdfast/codecs', or an object with encode and decode`,
  )
}

declare const never: unique symbol

/**
 * `unknown` for a concrete type; nothing is assignable to it while `Value` is a type parameter. An overload with
 * `id: string & IfConcrete<Value>` can return `AsJson<Value>`, and generic wrappers fall through to one that returns `Value`.
 */
export type IfConcrete<Value> = [Value] extends [typeof never] ? never : unknown
