import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { schedule } from '../../../../src/features/jobs/schedule/schedule.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

function test(name, body) {
  const deploys = async ({ node, another, world }) => {
    const { clock, timers } = node.runtime
    const { events, observer } = eventRecorder()
    const runs = []
    const zeroMs = Math.ceil(clock.wallMs() / 3_600_000) * 3_600_000
    const until = (minute) => sleep(timers, zeroMs + minute * 60_000 - clock.wallMs())
    const run = ({ due }) => void runs.push((due.getTime() - zeroMs) / 60_000)
    async function deploy(minute, minutes, more = {}) {
      await until(minute)
      const one = another({ observe: [observer] })
      schedule(one, 'billing', { cron: `${minutes} * * * *`, timeZone: 'UTC', run, ...more })
      await one.start()
      await sleep(timers, 1_000)
      return one
    }
    const stop = (minute, one) => until(minute).then(() => one.stop({ drainMs: 0 }))
    const records = await node.port('records')
    /** As release 0.2 leaves the record after a run. */
    async function ranInOldRelease(minute) {
      const value = JSON.stringify({ format: 1, throughMs: zeroMs + minute * 60_000, open: [] })
      const expected = (await records.get('schedule', 'billing'))?.version ?? 'absent'
      await records.put({ space: 'schedule', key: 'billing', value, expected })
    }
    const through = async () =>
      (JSON.parse((await records.get('schedule', 'billing')).value).throughMs - zeroMs) / 60_000
    const names = () => events.map(({ name }) => name)
    await body({
      deploy,
      stop,
      until,
      runs,
      names,
      ranInOldRelease,
      through,
      node,
      world,
      observer,
    })
  }
  it(name, withNode(deploys))
}

describe('a changed line', () => {
  for (const missed of ['once', 'all']) {
    test(`counts from its deploy, and so does a rollback (${missed})`, async ({
      deploy,
      stop,
      runs,
      names,
    }) => {
      await stop(15, await deploy(0, 10, { missed }))
      await stop(85, await deploy(30, 20, { missed }))
      await stop(195, await deploy(135, 10, { missed }))
      expect(runs).toEqual([10, 80, 190])
      expect(names().filter((name) => name === 'scheduleChanged')).toHaveLength(2)
    })
  }

  test('is also a changed time zone', async ({ deploy, stop, runs }) => {
    await stop(15, await deploy(0, 10))
    await stop(105, await deploy(50, 10, { timeZone: 'Asia/Kolkata' }))
    expect(runs).toEqual([10, 100])
  })

  test('makes up for a missed time that both lines have', async ({ deploy, stop, runs }) => {
    await stop(5, await deploy(0, 10))
    await stop(20, await deploy(15, '7,10'))
    expect(runs).toEqual([10])
  })

  test('beside the old one loses no due time and adds none', async ({ deploy, stop, runs }) => {
    const old = await deploy(0, 10)
    await stop(85, await deploy(30, 20))
    // The old line was alone at minute 140, so a second deploy does not make up for it.
    const again = await deploy(150, 20)
    await stop(151, old)
    await stop(205, again)
    expect(runs).toEqual([10, 70, 80, 130, 200])
  })

  test('after release 0.2 is told from an unchanged one by the last run', async ({
    deploy,
    stop,
    runs,
    names,
    ranInOldRelease,
  }) => {
    await ranInOldRelease(10)
    await stop(35, await deploy(30, 20))
    expect([runs, names().includes('scheduledRunSkipped')]).toEqual([[], true])
    await ranInOldRelease(80)
    await stop(155, await deploy(150, 20))
    expect(runs).toEqual([140])
  })
})

describe('a run', () => {
  test('that kills its process is given up after crashesMax, and the next one runs', async ({
    world,
    until,
    names,
    observer,
  }) => {
    const dues = []
    await until(0)
    const service = world.process(
      'service',
      async (own) => {
        const run = ({ due }) => {
          dues.push(due.getUTCMinutes())
          return due.getUTCMinutes() === 1 ? new Promise(() => {}) : undefined
        }
        schedule(own, 'export', { cron: '1,30 * * * *', timeZone: 'UTC', crashesMax: 3, run })
        await own.start()
      },
      {
        otherwise: sqlite('/test.db'),
        observe: [observer],
      },
    )
    for (let minute = 2; minute < 12; minute += 2) {
      await until(minute)
      service.kill()
      service.restart()
    }
    await until(31)
    expect(dues).toEqual([1, 1, 1, 30])
    expect(names().filter((name) => name === 'scheduledRunGivenUp')).toHaveLength(1)
  })

  test('is not given up for graceful shutdowns', async ({ deploy, stop, names }) => {
    let calls = 0
    const run = () =>
      new Promise(() => {
        calls += 1
      })
    for (const minute of [0, 2, 4, 6])
      await stop(minute + 1.5, await deploy(minute, 1, { run, crashesMax: 1 }))
    expect([calls, names().includes('scheduledRunGivenUp')]).toEqual([4, false])
  })

  test('does not see the async context of the run before it', async ({ deploy, stop }) => {
    const tenant = new AsyncLocalStorage()
    const seen = []
    const run = () => {
      seen.push(tenant.getStore())
      tenant.enterWith('acme')
    }
    await stop(4, await deploy(0, '1-3', { run }))
    tenant.disable()
    expect(seen).toEqual([undefined, undefined, undefined])
  })
})
