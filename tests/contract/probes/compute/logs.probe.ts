import { appendFileSync } from 'node:fs'
import { logs } from '../../../../src/api/observability.ts'
import { check, eventually } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { first } from '../jobs/shared.ts'
import { pathOf } from './shared.ts'

const dayMs = 86_400_000

function flush({ collected, file }, text, limit) {
  appendFileSync(file, `${text}\n`)
  return collected.flush(limit)
}

export const probes = [
  probe({
    name: 'logs',
    covers: ['logs'],
    engines: ['postgres'],
    hasBackgroundWork: true,
    define({ node, version, scene }) {
      const machine = `machine${scene.processes.length}`
      const file = pathOf(scene, `${machine}.log`)
      // A collector uses the server only while lines arrive.
      const writer = setInterval(() => appendFileSync(file, 'alive\n'), 3_000)
      scene.defer(() => clearInterval(writer))
      return {
        file,
        collected: logs(node, 'shop', { files: [file], machine, retainMs: dayMs * version }),
      }
    },
    run: (feature, { id }) => flush(feature, id),
    waits: {
      'flush: signal': flush,
      'flush: timeoutMs': flush,
      'find: signal': ({ collected }, key, limit) => first(collected.find(key, limit)),
      'count: signal': ({ collected }, key, limit) => collected.count(key, limit),
    },
    reads: {
      find: ({ collected }, key) => first(collected.find(key)),
      count: ({ collected }, key) => collected.count(key),
    },
    cases: {
      async 'shutdown/last lines'(scene) {
        const { node, feature } = await scene.warm()
        appendFileSync(feature.file, 'goodbye\n')
        await node.stop({ drainMs: 120_000 })
        const { collected } = (await scene.start()).feature
        check((await collected.count('goodbye')) === 1, 'the last line was not stored')
      },
      async 'visibility/no files'(scene) {
        const { node, events } = await scene.warm()
        await logs(node, 'other', {
          files: [pathOf(scene, 'mistyped/*.log')],
          retainMs: dayMs,
        }).flush()
        const isReported = ({ isProblem, fields }) =>
          isProblem && Object.values(fields).join().includes('mistyped')
        await eventually(() => events.some(isReported), 'no warning names the pattern', 2_000)
      },
    },
  }),
]
