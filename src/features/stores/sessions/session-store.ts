/**
 * Session stores: what the id of a session carries. Every store keeps one record for each session, because only the
 * server can refuse a session that has ended. They differ in where the data lives.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'

export interface SessionStore {
  readonly store: string
  /** Whether the session id contains the data. */
  readonly carriesData: boolean
  /** Returns the session id that the client gets. */
  encode(claims: Claims, context: IdContext): Promise<string>
  /** Takes any text from a client. */
  decode(id: string, context: IdContext): Promise<Claims | 'not-authentic' | 'expired'>
  /** Where the records are. Default: in the node's records. */
  storage?(node: HoldfastNode, name: string): SessionStorage
}

/** What sessions need of records. Versions are only compared for equality, and a `put` without a value deletes. */
export interface SessionStorage extends Pick<RecordStore, 'get' | 'put'> {
  /** Gives the record a value that it never had. */
  add(space: string, key: string, addition: { readonly by: 1 }): Promise<unknown>
}

/** The contents of a session id. */
export interface Claims {
  /** Finds the record, and stays for the lifetime of the session. 128 random bits. */
  readonly handle: string
  /** Authenticates the client, and changes at `renew`. 128 random bits. */
  readonly secret: string
  /** Counts the tokens of this secret. Always 0 if the id carries no data. */
  readonly revision: number
  readonly data?: StoredValue | undefined
  readonly owner?: string | undefined
  /** The token should be replaced, because it will expire or its key is an older one. */
  readonly isAgeing?: boolean
  /** The token must be replaced at once, because its key may be removed before the next request. */
  readonly hasOldKey?: boolean
}

export interface IdContext {
  /** Namespace and name: a token of other sessions is refused, even under the same secrets. */
  readonly audience: string
  readonly nowMs: number
  /** The lifetime of a token that is issued now. */
  readonly lifeMs: number
}

const centralStore: SessionStore = {
  store: 'central',
  carriesData: false,
  encode: async ({ handle, secret }) => handle + secret,
  async decode(id) {
    if (!/^[0-9a-f]{64}$/.test(id)) return 'not-authentic'
    return { handle: id.slice(0, 32), secret: id.slice(32), revision: 0 }
  },
}

/** The default session store: the data stays in the node's records, and the id is a random number. */
export function central(): SessionStore {
  return centralStore
}
