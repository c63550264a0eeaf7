/**
 * Rule 5. Old and new definitions run side by side, and a rollback works.
 */
import { eventually, names, succeeds } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'

export const deploys: Rule = {
  name: 'deploys',
  cases: {
    rolling: {
      async run(scene) {
        const { keys, register, callback } = scene.probe
        let writes = 0
        async function work(phase, ...running) {
          for (const [at, id] of names(phase, 2 * running.length).entries()) {
            await running[at % running.length].complete(keys ? 'shared' : id, id)
          }
          if (register === undefined) return
          for (const writer of running) {
            const value = ++writes
            await succeeds(register.write(writer.feature, 'stored', value), `a write ${phase}`)
            for (const { feature, version } of running) {
              const read = () => succeeds(register.read(feature, 'stored'), `a read ${phase}`)
              await eventually(
                async () => (await read()) === value,
                `version ${version} misses a write of ${writer.version}`,
              )
            }
          }
        }
        const old = await scene.start()
        await work('before', old)
        const next = await scene.start({ version: 2 })
        await work('beside', old, next)
        await succeeds(old.run('left'), 'the last operation of the old version')
        await old.node.stop()
        if (callback) await scene.entered('left')
        await work('after', next)
        const restored = await scene.start()
        await next.node.stop()
        await work('rolled-back', restored)
      },
    },
  },
}
