/**
 * The digest under which a move keeps a remembered id of `RecordStore.add`. It is the key that MariaDB and MySQL store.
 */
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import { scopeOf } from '../names.ts'

export const additionDigest = (namespace: string, space: string, key: string, id: string): string =>
  sha256Hex([scopeOf(namespace, space), key, id].join('\0'))
