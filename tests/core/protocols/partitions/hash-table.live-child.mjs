/**
 * A member of a hash table with three copies.
 */
import { dht } from 'holdfast/data'
import { node, serve } from './member.mjs'

const { get, set } = dht(node, 'table', { copies: 3 })
await serve({ get, set, counts: async () => (await node.publications.read())['hashTables/table'] })
