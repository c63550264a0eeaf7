import { writeFileSync } from 'node:fs'
import {
  jsonLines,
  linearRegression,
  mapReduce,
  sqlJob,
  training,
} from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { workflow } from '../../../../src/api/jobs.ts'
import { check, eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { cancelsStoredRuns, probe } from '../../probe.ts'
import { finishesAtStop, first } from '../jobs/shared.ts'
import { pathOf, seesNoOtherContext } from './shared.ts'

const ttlMs = 60_000

function inputOf(scene, id) {
  const path = pathOf(scene, `${id}.jsonl`)
  writeFileSync(path, [1, 2, 3].map((cents) => `${JSON.stringify({ id, cents })}\n`).join(''))
  return jsonLines(path)
}

const waitsWith = (input) => ({
  'run: signal': (jobs, _, limit, { scene }) => jobs.run(input(scene, 'waited'), limit),
  'wait: signal': (jobs, key, limit) => jobs.wait(key, limit),
})

/** `late` is begun during a stop, which ends an open-ended wait. */
const runWith =
  (verify) =>
  async (jobs, { id }, { scene }) => {
    await jobs.begin(inputOf(scene, id), { id })
    if (id !== 'late') check(await verify(await jobs.wait(id)), 'the result is wrong')
  }

export const probes = [
  probe({
    name: 'MapReduce',
    exempt: { order: cancelsStoredRuns },
    covers: ['mapReduce'],
    engines: ['redis'],
    callers: 10,
    hasBackgroundWork: true,
    define: ({ node, version, scene, observe }) =>
      mapReduce(node, 'revenue', {
        version,
        ttlMs,
        concurrency: 4,
        shuffle: files(pathOf(scene, 'shuffle')),
        map: ({ id, cents }) => observe(id) ?? [[id, cents]],
        reduce(id, cents) {
          observe(id)
          if (id === 'bad') throw new Error('the ledger is closed')
          return Math.max(...cents)
        },
      }),
    run: runWith(async (results) => (await first(results))[1] === 3),
    waits: waitsWith(inputOf),
    reads: { find: (jobs, key) => jobs.find(key) },
    cases: {
      'context/functions': seesNoOtherContext,
      async 'isolation/failing job'(scene) {
        const own = await scene.start()
        const bad = watch(own.run('bad'))
        await own.complete('good')
        await eventually(
          () => bad.error?.message.includes('the ledger is closed'),
          'no error names the cause',
        )
      },
    },
  }),
  probe({
    name: 'learning',
    covers: ['training'],
    isExperimental: true,
    engines: ['redis'],
    define: ({ node, observe }) =>
      training(node, 'price', {
        ttlMs,
        learner: linearRegression(),
        features: ({ id, cents }) => observe(id) ?? [cents],
        label: ({ cents }) => 2 * cents,
      }),
    run: runWith((model) => model.records === 3),
    waits: waitsWith(inputOf),
    cases: { 'context/functions': seesNoOtherContext },
  }),
  probe({
    name: 'SQL jobs',
    covers: ['sqlJob'],
    isExperimental: true,
    engines: ['redis'],
    callback: 'worker',
    callers: 6,
    define({ node, scene, callback }) {
      const engine = {
        async *query({ parameters: [id] }, { signal }) {
          await callback(id, signal)
          yield [{ id }]
        },
      }
      return sqlJob(node, 'reports', { engine, ttlMs, shuffle: files(pathOf(scene, 'shuffle')) })
    },
    run: (jobs, { id }) => jobs.begin({ sql: 'select ?', parameters: [id] }, { id }),
    waits: waitsWith((_, id) => ({ sql: 'select ?', parameters: [id] })),
    cases: {
      'shutdown/begin': finishesAtStop((jobs) =>
        jobs.begin({ sql: 'select ?', parameters: ['late'] }),
      ),
      async 'shutdown/from a step'(scene) {
        const own = await scene.warm()
        let begun: Promise<unknown> | undefined
        const proceed = scene.block('step', () => (begun = own.run('nested')))
        const report = workflow(own.node, 'report', (_, flow) =>
          flow.step('begin', () => own.callback('step')),
        )
        await report.begin(undefined)
        await scene.entered('step')
        const stopped = own.node.stop({ drainMs: 120_000 })
        await pause(400)
        proceed()
        await succeeds(stopped, 'stop()')
        await succeeds(begun, 'begin() in a drained step')
        await scene.start()
        await scene.entered('nested')
      },
      async 'context/progress'(scene) {
        const own = await scene.start()
        const seen = []
        const progress = { write: () => seen.push(request.getStore()) }
        scene.block('slow')
        await own.run('slow')
        watch(request.run('the caller', () => own.feature.wait('slow', { progress })))
        await eventually(() => seen.length > 0, 'no progress was written')
        check(seen[0] === 'the caller', 'progress.write lost the context of its caller')
      },
    },
  }),
]
