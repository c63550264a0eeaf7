/**
 * Writes of documents, in bulk. Each document has an outcome of its own: one that is refused fails no other.
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import { passagesOf } from '../../core/ports/search/phrases.ts'
import type { IndexedDocument, SearchShard } from '../../core/ports/search/search-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { batchedApply } from '../shared/search/inverted-index.ts'
import type { Send } from './client.ts'
import { failedWith, responseError } from './errors.ts'
import { findIndexes } from './indexes.ts'
import { hideTombstones, needsTombstone, tombstoneValues } from './tombstones.ts'
import type { EncodeValue } from './values.ts'

interface BulkResponse {
  readonly items?: readonly Record<
    string,
    { status: number; error?: { type: string; reason: string } }
  >[]
}

function toSource(document: IndexedDocument, encode: EncodeValue): Record<string, unknown> {
  const { id, body, words, values } = document
  if (body === '') return { id, body, values: tombstoneValues }
  const fields = Object.entries(values)
  return {
    id,
    body,
    words: words.join(' '),
    passages: passagesOf(document),
    values: Object.fromEntries(fields.map(([name, all]) => [name, all.map(encode)])),
    numbers: Object.fromEntries(fields.filter(([, [first]]) => typeof first === 'number')),
  }
}

/** @param isAlias with `require_alias`, the server does not create a deleted index again, with guessed mappings. */
export function bulkApply(
  send: Send,
  timers: Timers,
  alias: string,
  isAlias: boolean,
  encode: EncodeValue,
): SearchShard['apply'] {
  /** The error of each refused document. A batch never rejects, so each caller looks its own document up here. */
  const failures = new WeakMap<IndexedDocument, unknown>()
  const target = {
    method: 'POST',
    path: `/${alias}/_bulk`,
    querystring: `refresh=true&require_alias=${isAlias}`,
  } as const

  const filterAlias = openOnce(async () => {
    for (const [index] of isAlias ? await findIndexes(send, alias) : [])
      await hideTombstones(send, alias, index)
  })

  /**
   * Sends one bulk request, or its halves if it is too large. `newer` receives the stored version of each stale
   * document.
   */
  async function write(
    documents: readonly IndexedDocument[],
    newer: Map<string, number>,
  ): Promise<void> {
    const bulkBody = documents.flatMap((document) => {
      const action = { _id: document.id, version: document.version, version_type: 'external_gte' }
      return document.body === '' && !needsTombstone(document)
        ? [{ delete: action }]
        : [{ index: action }, toSource(document, encode)]
    })
    let response: BulkResponse
    try {
      if (documents.some(needsTombstone)) await filterAlias()
      response = await send<BulkResponse>({ ...target, bulkBody })
    } catch (error) {
      if (failedWith(error, 413) && documents.length > 1) {
        await write(documents.slice(0, documents.length >> 1), newer)
        return write(documents.slice(documents.length >> 1), newer)
      }
      for (const document of documents) failures.set(document, error)
      return
    }
    for (const [position, document] of documents.entries()) {
      const [item] = Object.values(response?.items?.[position] ?? {})
      if (item === undefined) {
        failures.set(
          document,
          new OutcomeUnknownError(`OpenSearch's answer says nothing about "${document.id}"`),
        )
      } else if (item.error !== undefined) {
        // Only the message has the version of a tombstone. It begins with the id, which may look like anything.
        const [, version] =
          /^.*version conflict, current version \[(\d+)\]/s.exec(item.error.reason) ?? []
        if (item.status === 409 && version !== undefined) newer.set(document.id, Number(version))
        else failures.set(document, responseError({ status: item.status, error: item.error }, true))
      }
    }
  }

  const apply = batchedApply(timers, async (documents) => {
    const newer = new Map<string, number>()
    await write(documents, newer)
    return newer
  })
  return async (original) => {
    const document = { ...original } // the caller may write the same object again
    const newer = await apply(document)
    if (failures.has(document)) throw failures.get(document)
    return newer
  }
}
