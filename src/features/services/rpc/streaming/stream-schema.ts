/** The schema of a stream: it marks the input or the output of a procedure as many values. */
import {
  requireSchema,
  type Schema,
  type SchemaOption,
  type TypedSchema,
} from '../../../../core/values/schema.ts'

export interface StreamSchema<Item> extends Schema<AsyncIterable<Item>> {
  /** Checks each item on arrival. */
  readonly streamOf: Schema<Item> | undefined
}

/**
 * Marks the input or output of a procedure as a stream: an async iterable with backpressure, whose items arrive once and
 * in order.
 *
 * @param schema Validates each item on arrival.
 * @example
 * const lines = procedure({ output: streamOf<string>() })
 */
export function streamOf<Item, Sent = Item>(
  schema?: SchemaOption<Item, Sent>,
): TypedSchema<AsyncIterable<Item>, AsyncIterable<Sent>> {
  requireSchema('schema of streamOf()', schema)
  const stream: StreamSchema<Item> = {
    streamOf: schema,
    '~standard': {
      version: 1,
      vendor: 'holdfast',
      validate: (value) =>
        isAsyncIterable<Item>(value)
          ? { value }
          : { issues: [{ message: 'expected an async iterable' }] },
    },
  }
  return stream
}

export function isStream(schema: Schema<unknown> | undefined): schema is StreamSchema<unknown> {
  return schema !== undefined && 'streamOf' in schema
}

/** The schema of what one message carries: an item of a stream, or the whole value. */
export function messageSchema(schema: Schema<unknown> | undefined): Schema<unknown> | undefined {
  return isStream(schema) ? schema.streamOf : schema
}

export function isAsyncIterable<Item>(value: unknown): value is AsyncIterable<Item> {
  return typeof (value as AsyncIterable<Item> | undefined)?.[Symbol.asyncIterator] === 'function'
}
