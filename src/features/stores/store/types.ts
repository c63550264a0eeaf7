/**
 * The public types of `store`.
 */
import type { Page, Waiting } from '../../../core/ports/node.ts'
import type { Codec } from '../../../core/values/codec.ts'
import type { Versioned } from '../../../core/values/schema.ts'
import type { WriteVersionOptions } from '../../../core/values/versioned.ts'

export interface StoreOptions<Value, Input = unknown>
  extends Versioned<Value, Input>,
    WriteVersionOptions<NoInfer<Value>> {
  /** The TTL of writes that give none, 1 ms to 100 years. Default: entries are kept until they are deleted. */
  readonly ttlMs?: number | undefined
  /** Replaces the default encoding, such as to keep your own classes. */
  readonly codec?: Codec | undefined
}

export interface StoreWriteOptions {
  /** The entry expires this long after the write, by the engine's clock. 1 ms to 100 years. Default: the store's `ttlMs`. */
  readonly ttlMs?: number | undefined
}

export interface StoreListOptions extends Page {
  /** Only keys that start with this text. It has no wildcards. */
  readonly prefix?: string | undefined
}

/**
 * A durable key-value store. A key is any string of up to 16_384 characters. Each call on a key is atomic, and the calls of
 * one process on one key take effect in the order in which they were made. A write whose reply is lost fails with the
 * outcome `unknown`, and is never repeated.
 */
export interface Store<Value, Input = Value> {
  /** Returns the value, or `undefined` if the key has none. */
  get(key: string, options?: Waiting): Promise<Value | undefined>
  /** Returns the values of up to 10_000 keys, in their order. It is not a snapshot. */
  getAll(keys: readonly string[], options?: Waiting): Promise<(Value | undefined)[]>
  /** Writes the entry, and replaces its TTL. */
  set(key: string, value: Input, options?: StoreWriteOptions): Promise<void>
  /** Like `set`, but only if the key is absent. @returns whether it wrote. */
  add(key: string, value: Input, options?: StoreWriteOptions): Promise<boolean>
  /** Like `set`, but only if the key is present. @returns whether it wrote. */
  replace(key: string, value: Input, options?: StoreWriteOptions): Promise<boolean>
  /**
   * Atomically replaces the value with the result of `change`, or deletes the entry if that is `undefined`. An existing entry
   * keeps its TTL unless this call gives one.
   * @param change is synchronous. It runs again if another process wrote first, so it must have no side effects.
   * @returns the new value.
   * @throws what `change` throws, or `busy` after a minute of conflicts. Nothing has changed then.
   */
  update(
    key: string,
    change: (old: Value | undefined) => Input,
    options?: StoreWriteOptions,
  ): Promise<Value>
  update(
    key: string,
    change: (old: Value | undefined) => Input | undefined,
    options?: StoreWriteOptions,
  ): Promise<Value | undefined>
  /** Deletes the entry and returns its value. At most one caller gets it. */
  take(key: string): Promise<Value | undefined>
  /** Restarts the TTL, which the call or the store must give. @returns whether the key exists. */
  touch(key: string, options?: StoreWriteOptions): Promise<boolean>
  /** @returns whether the key existed. */
  delete(key: string): Promise<boolean>
  /** Yields entries in key order, and reads them in pages. `after` is the last key of an earlier list. It is not a snapshot. */
  list(options?: StoreListOptions): AsyncIterable<{ readonly key: string; readonly value: Value }>
  /** Deletes all entries, or those with the prefix. It is not atomic: entries that are written meanwhile may stay. */
  clear(options?: Pick<StoreListOptions, 'prefix'>): Promise<void>
}
