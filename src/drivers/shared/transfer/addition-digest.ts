/**
 * The digest under which a move keeps a remembered id of `RecordStore.add`. It is the key that MariaDB and MySQL store.
 */
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'
import { scopeOf } from '../names.ts'

export const additionDigest = (namespace: string, space: string, key: string, id: string): string =>
  bytesToHex(sha256(utf8ToBytes([scopeOf(namespace, space), key, id].join('\0'))))
