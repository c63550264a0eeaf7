/**
 * The option `codec`, and the types that readers get: `AsStored<Value>`, or the original type with a codec.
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

/** The type of a value that other programs read as JSON, such as the result of a remote branch: a `Date` is a `string`. */
export type AsJson<Value> = unknown extends Value
  ? Value
  : // biome-ignore lint/suspicious/noConfusingVoidType: a function that returns nothing still does
    Value extends JsonValue | void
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
              ? { [Index in keyof Value]: AsJson<Value[Index]> }
              : { [Key in keyof Value as KeptKey<Value, Key>]: AsJson<Value[Key]> }

type Kept =
  | Date
  | bigint
  | RegExp
  | URL
  | URLSearchParams
  | ArrayBuffer
  | ArrayBufferView
  | { readonly [Symbol.toStringTag]: `Temporal.${string}` }
type Data =
  | string
  | number
  | boolean
  | null
  | undefined
  | Kept
  | readonly Data[]
  | { readonly [key: string]: Data }

/** The type of a value that was stored or sent. It is the same, except that an instance of a class is its `toJSON()` or its fields. */
export type AsStored<Value> = unknown extends Value
  ? Value
  : // biome-ignore lint/suspicious/noConfusingVoidType: a function that returns nothing still does
    Value extends Data | void
    ? Value
    : Value extends { toJSON(): infer Json }
      ? StoredMembers<Json>
      : StoredMembers<Value>

type StoredMembers<Value> = unknown extends Value
  ? Value
  : Value extends Data
    ? Value
    : Value extends Dropped
      ? undefined
      : Value extends ReadonlyMap<infer Key, infer Member>
        ? Map<AsStored<Key>, AsStored<Member>>
        : Value extends ReadonlySet<infer Member>
          ? Set<AsStored<Member>>
          : Value extends readonly unknown[]
            ? { [Index in keyof Value]: AsStored<Value[Index]> }
            : { [Key in keyof Value as KeptKey<Value, Key>]: AsStored<Value[Key]> }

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
export type Arrived<Value, Chosen> = [Chosen] extends [Codec] ? Value : AsStored<Value>

/**
 * `Then` if storing is known to change `Value`. As the type of a parameter, it selects an overload that returns `AsStored<Value>`.
 * Plain types and the type parameters of generic wrappers fall through to the next overload, and so stay as they are.
 */
export type IfStoringChanges<
  Value,
  Then,
  Else = never,
  Form = AsStored<Value>,
> = unknown extends Value ? Then : [Form] extends [Value] ? Else : Then

/**
 * `IfStoringChanges` as the type of a rest parameter that takes no arguments. An overload that does not apply then has the wrong
 * number of parameters, so the compiler leaves it out of its messages, and does not blame a correct argument.
 */
export type OnlyIfStoringChanges<Value, Form = AsStored<Value>> = IfStoringChanges<
  Value,
  [],
  [never],
  Form
>

/** Options without a schema or a codec, with which readers get `AsStored<Value>`. */
export interface DefaultEncoding {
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
 * `id: string & IfConcrete<Value>` can return `AsStored<Value>`, and generic wrappers fall through to one that returns `Value`.
 */
export type IfConcrete<Value> = [Value] extends [typeof never] ? never : unknown
