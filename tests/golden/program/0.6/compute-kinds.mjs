/** Windows and batch jobs. See `../store-kinds.mjs` for the form. */
import fs from 'node:fs'
import { join } from 'node:path'
import {
  aggregation,
  count,
  fold,
  jsonLines,
  mapReduce,
  sessionWindow,
  sliding,
  tumbling,
} from 'holdfast/compute'
import { files } from 'holdfast/drivers/files'
import { topic } from 'holdfast/messaging'
import { unpacked } from '../0.3/file-kinds.mjs'
import { all, until, yearMs } from '../waiting.mjs'
import { nodeWithMount } from './shared.mjs'

const startMs = Date.UTC(2026, 0, 1)
const secondOf = (time) => (new Date(time).getTime() - startMs) / 1_000

/** The values of a window, in order. */
const listed = fold({
  name: 'listed',
  empty: () => [],
  add: (values, value) => [...values, value],
  merge: (values, others) => [...values, ...others],
  result: (values) => [...values].sort().join(),
})

/** A value names the process that read its event, so `write` shows that it came from the checkpoint. */
const openWindows = {
  needs: ['logs', 'records', 'leases'],
  isWrittenFirst: true,
  expected: {
    sliding: { 40: '21 write,31 write,35 read', 50: '31 write,35 read' },
    sessions: { 47: { count: 4, values: '11 write,21 write,31 write,35 read' } },
    chained: { 40: '20 write,30 write' },
  },
  define({ newNode, mode }) {
    const node = newNode({ namespace: 'windows' })
    const clicks = topic(node, 'clicks', { partitions: 1, retainMs: 10 * yearMs })
    const results = { sliding: {}, sessions: {}, chained: {} }
    function define(name, from, at, options) {
      const value = (event) => `${secondOf(at(event))} ${mode}`
      const timing = { lateMaxMs: 0, quietMs: Number.POSITIVE_INFINITY, ttlMs: 5_000 }
      const defined = aggregation(node, name, {
        from,
        at,
        value,
        summary: listed,
        ...timing,
        ...options,
      })
      defined.group(mode, { start: 'oldest' }).consume((result) => {
        results[name][secondOf(result.end)] = result.value
      })
      return defined
    }
    const slices = define('sliding', clicks, ({ atMs }) => atMs, {
      window: sliding({ sizeMs: 20_000, everyMs: 10_000 }),
    })
    define('sessions', clicks, ({ atMs }) => atMs, {
      window: sessionWindow({ gapMs: 12_000 }),
      summary: { count: count(), values: listed },
    })
    define('chained', slices, ({ end }) => end, { window: tumbling({ sizeMs: 20_000 }) })
    const send = (...seconds) =>
      clicks.sendAll(seconds.map((second) => ({ payload: { atMs: startMs + second * 1_000 } })))
    return {
      // Results are sent after the commit of their checkpoint.
      async write() {
        await send(-2, 11, 21, 31)
        await until(() => results.sessions[10] && results.chained[20])
      },
      async read() {
        await send(35, 99)
        const { sliding: windows, sessions, chained } = results
        await until(() => windows[40] && windows[50] && sessions[47] && chained[40])
        return {
          sliding: { 40: windows[40], 50: windows[50] },
          sessions: { 47: sessions[47] },
          chained: { 40: chained[40] },
        }
      },
    }
  },
}

export const kinds = {
  'open windows and sessions, and an aggregation of their results': openWindows,
  // A broker can lose its last entries, so a cursor there has a mark of the last one that it has read.
  'open windows of a topic on a broker': {
    ...openWindows,
    needs: ['logs'],
    not: ['sqlite', 'postgres', 'mariadb', 'mysql', 'redis', 'cluster'],
  },
  // The reader has one more file, so it must use the stored pages.
  'batch jobs with pages of files': {
    needs: ['queues', 'records'],
    expected: [['sum', 2_080]],
    define(context) {
      const [folder, isReader] = [unpacked(context.folder), context.mode === 'read']
      for (let number = 1; number <= (isReader ? 65 : 64); number++)
        fs.writeFileSync(join(folder, `${number}.jsonl`), `${number}\n`)
      const node = nodeWithMount(context, 'batches', folder)
      const total = mapReduce(node, 'total', {
        map: (number) => [['sum', number]],
        reduce: (_, numbers) => [...numbers].reduce((sum, number) => sum + number),
        shuffle: files(unpacked(context.folder)),
        concurrency: isReader ? 8 : 0,
      })
      return {
        async write() {
          await total.begin(jsonLines('/mounted/*.jsonl'), { id: 'waiting' })
          const tasks = await node.port('queues')
          await until(async () => (await tasks.stats('map-reduce.total.p1')).ready > 0)
          await node.stop()
        },
        read: async () => all(await total.wait('waiting')),
      }
    },
  },
}
