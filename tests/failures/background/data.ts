import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { agent, autoscaler, customLoad, supervisor, workload } from '../../../src/api/compute.ts'
import { cache } from '../../../src/api/data.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { alert } from '../../../src/api/observability.ts'
import { holdfast } from '../../../src/index.ts'
import type { BackgroundRow } from '../background-row.ts'

const nothing = async () => {}
const idle = (node) => workload(node, 'idle', { command: ['true'], copies: 0 })

async function folderFor(node) {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-rows-'))
  node.signal.addEventListener('abort', () => rm(folder, { recursive: true }).catch(nothing))
  return folder
}

export const rows: Record<string, BackgroundRow> = {
  'data: invalidations of a cache': {
    only: 'postgres',
    async start({ node, client }) {
      const [local, observe] = [
        sqlite(join(await folderFor(node), 'cache.db')),
        [{ event: node.observer.event }],
      ]
      const own = holdfast({
        namespace: node.namespace,
        cache: local,
        otherwise: postgres(client),
        observe,
      })
      node.part('own', 'node', {}, () => own)
      cache(own, 'prices', { freshMs: 1_000 })
    },
  },
  'data: agent': {
    only: 'redis',
    start: ({ node }) => agent(node, 'one', { allow: [['true']] }),
  },
  'data: autoscaler': {
    start({ node }) {
      const target = [customLoad('requests', { read: () => 0, perCopy: 1 })]
      autoscaler(node, 'scaler', { workload: idle(node), copiesMin: 0, copiesMax: 1, target })
    },
  },
  'data: supervisor': {
    start: ({ node }) =>
      supervisor(node, 'healer', { workloads: [idle(node)], restartsMax: 1, everyMs: 30_000 }),
  },
  'data: alert': {
    only: 'redis',
    async start({ node }) {
      const records = await node.port('records')
      const when = async () => (await records.list('any', { limit: 1 })).length
      alert(node, 'depth', { when, above: 1, forMs: 60_000, everyMs: 200 })
    },
  },
}
