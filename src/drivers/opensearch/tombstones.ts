/**
 * OpenSearch forgets the version of a deleted document after a minute, and a late write would bring it back. A deletion with the
 * version of a user's row is therefore stored as an empty document, which searches leave out.
 */
import { rowVersionBase, type StoredDocument } from '../../core/ports/search/search-store.ts'
import type { Send } from './client.ts'

/** Stored. It matches the dynamic mapping of keywords, and no field of a user begins with `_`. */
const marker = '_deleted'

export const tombstoneValues: object = { [marker]: 'true' }
export const notDeleted: object = { bool: { must_not: { exists: { field: `values.${marker}` } } } }

export const needsTombstone = ({ body, version }: StoredDocument): boolean =>
  body === '' && version >= rowVersionBase

/** Release 0.6 knows no tombstones, so the alias hides them from its searches. */
export async function hideTombstones(send: Send, alias: string, index: string): Promise<void> {
  // The removal fails if an operator has just moved the alias.
  const remove = { index, alias, must_exist: true }
  const body = { actions: [{ remove }, { add: { index, alias, filter: notDeleted } }] }
  await send({ method: 'POST', path: '/_aliases', body })
}
