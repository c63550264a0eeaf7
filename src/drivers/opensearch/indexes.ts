/**
 * Finds or creates the index behind an alias. Operators may point the alias at any index that has the same mappings.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { ShardDefinition } from '../../core/ports/search/search-store.ts'
import { droppedError, requireLayout } from '../shared/search/inverted-index.ts'
import type { Send } from './client.ts'
import { failedWith } from './errors.ts'
import { passagesMapping } from './query.ts'

interface Mappings {
  readonly _meta?: { readonly layout?: string }
  readonly properties?: { readonly passages?: object }
}

/** Returns the names and mappings of the indexes behind an alias. */
export async function findIndexes(
  send: Send,
  alias: string,
): Promise<[string, { readonly mappings: Mappings }][]> {
  try {
    const request = { method: 'GET', path: `/${alias}/_mapping` } as const
    return Object.entries(await send<Record<string, { mappings: Mappings }>>(request))
  } catch (error) {
    if (failedWith(error, 'index_not_found_exception')) return []
    throw error
  }
}

/** An index without Holdfast's mappings belongs to the operator, and stays. */
export async function dropIndexes(send: Send, alias: string): Promise<void> {
  for (const [name, { mappings }] of await findIndexes(send, alias)) {
    if (mappings._meta?.layout === undefined) continue
    await send({ method: 'DELETE', path: `/${name}`, querystring: 'ignore_unavailable=true' })
  }
}

/** @returns whether the name is an alias. After a restore it can be the name of the index itself. */
export async function openIndex(
  send: Send,
  alias: string,
  definition: ShardDefinition,
): Promise<boolean> {
  const path = `/${alias}/_mapping`
  let indexes = await findIndexes(send, alias)
  if (indexes.length === 0) {
    if (definition.mustExist) throw droppedError(definition.index)
    if (await createIndex(send, alias, definition)) return true
    indexes = await findIndexes(send, alias)
  }
  const [first] = indexes
  if (first === undefined || indexes.length > 1) {
    const problem = first
      ? `points at ${indexes.map(([name]) => `"${name}"`).join(' and ')}`
      : `is missing, although "${alias}-1" exists`
    throw new ConfigurationError(
      `the alias "${alias}" in OpenSearch ${problem}; expected an alias of exactly one index`,
    )
  }
  const [name, { mappings }] = first
  if (mappings._meta?.layout === undefined) {
    throw new ConfigurationError(
      `the index "${name}" in OpenSearch lacks Holdfast's mappings; expected those of the index that it replaces, with _meta`,
    )
  }
  requireLayout(definition, mappings._meta.layout)
  // An index of 0.2.
  if (mappings.properties?.passages === undefined)
    await send({ method: 'PUT', path, body: { properties: { passages: passagesMapping } } })
  return name !== alias
}

/** @returns `false` if it exists. */
async function createIndex(
  send: Send,
  alias: string,
  definition: ShardDefinition,
): Promise<boolean> {
  const { shards, copies, layout } = definition
  const body = {
    aliases: { [alias]: {} },
    settings: { number_of_shards: shards, number_of_replicas: copies - 1 },
    mappings: {
      _meta: { layout },
      date_detection: false,
      dynamic_templates: [
        { values: { path_match: 'values.*', mapping: { type: 'keyword' } } },
        { numbers: { path_match: 'numbers.*', mapping: { type: 'double' } } },
      ],
      properties: {
        id: { type: 'keyword' },
        words: { type: 'text', analyzer: 'whitespace', index_options: 'freqs' },
        passages: passagesMapping,
        body: { type: 'text', index: false },
      },
    },
  }
  try {
    await send({ method: 'PUT', path: `/${alias}-1`, body })
    return true
  } catch (error) {
    if (failedWith(error, 'resource_already_exists_exception')) return false
    throw error
  }
}
