/**
 * Rule 5. Old and new definitions run side by side, and a rollback works.
 */
import { check, eventually, names, succeeds, time, watch } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'
import type { SimulatedScene } from '../harness/simulated-scene.ts'

export const deploys: Rule = {
  name: 'deploys',
  cases: {
    'backing off': {
      applies: (probe) => probe.excess === 'stored',
      isSimulated: true,
      async run(scene: SimulatedScene) {
        const backoff = { baseMs: 60_000, capMs: 600_000, jitter: 'none' } as const
        scene.tuning = { retries: { attemptsMax: 20, backoff } }
        const attemptsAtMs = []
        scene.behave = () => {
          attemptsAtMs.push(scene.nowMs())
          throw new Error('the ledger is down for a few minutes')
        }
        let running = await scene.start()
        watch(running.run('bad'))
        await eventually(
          () => attemptsAtMs.at(-1) - attemptsAtMs.at(-2) >= 10_000,
          'the retries did not slow down',
          600_000,
        )
        const [before, backoffMs] = [attemptsAtMs.length, attemptsAtMs.at(-1) - attemptsAtMs.at(-2)]
        for (const _ of names('deploy', 6)) {
          const next = await scene.start()
          await succeeds(running.node.stop({ drainMs: 120_000 }), 'stop() during a backoff', 2_000)
          running = next
          await time.sleep(backoffMs / 7)
        }
        // A backoff with jitter can end early.
        const early = attemptsAtMs.length - before
        check(early <= 2, `six deploys within a backoff caused ${early} attempts`)
        await eventually(
          () => attemptsAtMs.length > before + early,
          'the new process never retried',
          3_600_000,
        )
      },
    },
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
