/**
 * The table of `store`, for `public-api.ts`.
 */
import { store } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, signal, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofKeyValueStores(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const codes = store(node, 'codes', { ttlMs: 1_000 })
  const key = { good: 'a', legal: ['empty text', '"__proto__"', 'a lone surrogate'] }
  const [prefix, number] = [optional(key), optional(only(500))]
  const ttl = options({ ttlMs: number })
  const calls = {
    store: row(store, () => [only(node), name(), options({ ttlMs: number, version: number })]),
    'store().get': row(codes.get, () => [key, waiting]),
    'store().getAll': row(codes.getAll, () => [{ good: ['a'], legal: ['a list'] }, waiting]),
    'store().set': row(codes.set, () => [key, any(1), ttl]),
    'store().add': row(codes.add, () => [key, any(1), ttl]),
    'store().replace': row(codes.replace, () => [key, any(1), ttl]),
    'store().update': row(codes.update, () => [key, only(() => 1), ttl]),
    'store().take': row(codes.take, () => [key]),
    'store().touch': row(codes.touch, () => [key, ttl]),
    'store().delete': row(codes.delete, () => [key]),
    'store().list': row(
      (page) => codes.list(page)[Symbol.asyncIterator]().next(),
      () => [options({ prefix, after: prefix, limit: number, signal })],
    ),
    'store().clear': row(codes.clear, () => [
      { ...options({ prefix: key }), legal: ['undefined', 'an object'] },
    ]),
  }
  return { calls, objects: { 'store()': codes } }
}
