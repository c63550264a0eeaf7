/** After a repair, a call can have the name of one that followed the failure. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { test } from '../virtual-time.ts'
import { beginAsRelease05, begun } from './helpers.ts'
import { brokenFor, services } from './repair-helpers.ts'

function shop({ node }, ...failing) {
  const all = services(...failing)
  const mails = job(node, 'mail')
  mails.consume((text, context) => all.call(text, context))
  const named = (flow, name, text, options?) =>
    flow.step(name, (context) => all.call(text, context), { attemptsMax: 1, ...options })
  const mail = {
    step: (flow, text) => named(flow, 'mail', text),
    run: (flow, text) => flow.run('mail', mails, text),
    begin: async (flow, text) => (await flow.begin('mail', mails, text)).result(),
  }
  return { ...all, named, mail }
}

describe.each(['retry', 'resume'])('%s', (command) => {
  const broken = brokenFor(command)

  for (const method of ['step', 'run', 'begin']) {
    test(`runs a flow.${method} whose name a catch has used`, async (fixture) => {
      const { step, down, log, mail } = shop(fixture, 'pay')
      const { runs, repair } = await broken(fixture, async (flow) => {
        try {
          await step(flow, 'pay')
        } catch {
          return refuse(await mail[method](flow, 'sorry'))
        }
        if (!flow.patched('thanks')) return 'unpatched'
        const sent = await mail[method](flow, 'thanks')
        await flow.sleep('replay', 500)
        return sent
      })
      await repair()
      down.clear()
      await repair()
      if (method === 'step') await runs.retry('r')
      await fixture.pass(2_000)
      expect([(await runs.find('r')).result, log()]).toEqual(['thanks', 'pay sorry pay pay thanks'])
    })
  }

  for (const method of ['step', 'run', 'begin']) {
    test(`parks before a flow.${method} of finally repeats with a new id`, async (fixture) => {
      const { step, down, log, mail } = shop(fixture, 'pay')
      const { runs, repair } = await broken(fixture, async (flow) => {
        try {
          await step(flow, 'pay')
          await mail[method](flow, 'thanks')
          await step(flow, 'ship')
        } finally {
          await mail[method](flow, 'closed')
        }
      })
      down.clear()
      await repair()
      await runs.retry('r')
      await fixture.pass(2_000)
      expect(log()).toBe('pay closed pay thanks ship')
      expect((await runs.find('r')).parked.reason).toContain('would repeat with a new id')
      await runs.skip('r')
      await fixture.pass(2_000)
      expect((await runs.find('r')).status).toBe('completed')
    })
  }

  test('gives a step of a run of 0.5 another id than one of its name in catch with other code', async (fixture) => {
    const { step, down, call, idCount } = services('pay')
    await beginAsRelease05(fixture.node)
    const { repair } = await broken(fixture, async (flow) => {
      await step(flow, 'pay').catch(async (error) => {
        await step(flow, 'mail')
        throw error
      })
      await flow.step('mail', (context) => call('mail', context))
    })
    down.clear()
    expect([await repair(), idCount('mail')]).toEqual(['completed', 2])
  })

  test('takes neither the timer nor the uuid of a catch', async (fixture) => {
    const { step, down } = services('pay')
    const uuids = new Set()
    const { repair } = await broken(fixture, async (flow) => {
      await step(flow, 'pay').catch(async (error) => {
        uuids.add(flow.uuid())
        await flow.sleep('pause', 200)
        throw error
      })
      uuids.add(flow.uuid())
      await flow.sleep('pause', 60_000)
    })
    down.clear()
    expect([await repair(), uuids.size]).toEqual(['running', 2])
  })

  test('keeps a child of finally in a function that is transpiled to a generator', async (fixture) => {
    const { step, down, log, mail } = shop(fixture, 'pay')
    function* code(flow) {
      try {
        yield step(flow, 'pay')
      } finally {
        yield mail.run(flow, 'closed')
      }
    }
    const { repair } = await broken(fixture, (flow) => {
      const generator = code(flow)
      const next = ({ done, value }: IteratorResult<Promise<unknown>>) =>
        done ||
        value.then(
          () => next(generator.next()),
          (error) => next(generator.throw(error)),
        )
      return next(generator.next())
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'pay closed pay'])
  })

  test('parks a loop that would ship its last item twice, until a skip', async (fixture) => {
    const { named, down, log } = shop(fixture, 'pay-a')
    const { runs, repair } = await broken(fixture, async (flow) => {
      const errors = []
      for (const item of 'ab') {
        try {
          await named(flow, 'pay', `pay-${item}`)
          await named(flow, 'ship', `ship-${item}`)
          await named(flow, `track-${item}`, `track-${item}`)
        } catch (error) {
          errors.push(error)
        }
      }
      if (errors.length > 0) throw new AggregateError(errors)
    })
    down.clear()
    await repair()
    await fixture.pass(15_000)
    expect((await runs.find('r')).parked.reason).toContain('step "ship" that followed the failure')
    expect(log()).toBe('pay-a pay-b ship-b track-b pay-a')
    await runs.skip('r')
    await fixture.pass(2_000)
    expect((await runs.find('r')).status).toBe('completed')
  })

  test('does not take the result of a run that has replaced its child', async (fixture) => {
    const { step, down } = services('pay')
    const child = workflow(fixture.node, 'child', {}, (_, flow) => step(flow, 'pay'))
    const { runs } = await broken(fixture, (flow) => flow.run('child', child, 0))
    down.clear()
    for await (const { id } of child.list()) await child.signalOrBegin(id, 'again', 0, 1)
    await fixture.pass(2_000)
    await expect(runs[command]('r')).rejects.toThrow('is no longer stored')
  })
})

test('parks a branch that would get the result of another, whose number a catch has shifted', async (fixture) => {
  const { step, down, mail } = shop(fixture, 'pay-0')
  const { repair } = await brokenFor('resume')(fixture, async (flow) => {
    const branches = [0, 1].map(async (item) => {
      await flow.sleep(`pause-${item}`, 800 * item)
      await step(flow, `pay-${item}`).catch(async (error) => {
        await mail.run(flow, 'sorry')
        throw error
      })
      await mail.run(flow, 'thanks')
    })
    await Promise.allSettled(branches)
    await Promise.all(branches)
  })
  down.clear()
  expect(await repair()).toBe('parked')
})

test('keeps a child that both paths call with the same input', async (fixture) => {
  const { step, down, log, mail } = shop(fixture, 'pay')
  const { repair } = await brokenFor('resume')(fixture, async (flow) => {
    await step(flow, 'pay').catch(async (error) => {
      await mail.begin(flow, 'closed')
      throw error
    })
    await mail.begin(flow, 'closed')
  })
  down.clear()
  expect([await repair(), log()]).toEqual(['completed', 'pay closed pay'])
})

for (const [command, result] of [
  ['retry', 'sale'],
  ['skip', 'loss'],
]) {
  test(`${command} decides about a step with a compensation in a shared helper`, async (fixture) => {
    const { step, named, undo, down } = shop(fixture, 'pay')
    const { runs, repair } = await brokenFor('retry')(fixture, async (flow) => {
      await step(flow, 'pay').catch(async (error) => {
        await named(flow, 'book', 'loss', undo('loss'))
        throw error
      })
      return named(flow, 'book', 'sale', undo('sale'))
    })
    down.clear()
    expect(await repair()).toBe('parked')
    await runs[command]('r')
    await fixture.pass(1_000)
    expect((await runs.find('r')).result).toBe(result)
  })
}

for (const [command, ids] of Object.entries({ retry: 2, skip: 1 })) {
  test(`only a ${command} by id decides about a plain step, whatever its code`, async (fixture) => {
    const { step, down, call, idCount } = services('pay')
    const { runs, repair } = await brokenFor('resume')(fixture, async (flow) => {
      await step(flow, 'pay').catch(async (error) => {
        await step(flow, 'mail')
        throw error
      })
      await flow.step('mail', (context) => call('mail', context))
    })
    down.clear()
    expect([await repair(), await runs.retryAll()]).toEqual(['parked', 0])
    await expect(runs.resume('r')).rejects.toMatchObject({ code: 'cannot-resume' })
    await runs[command]('r')
    await fixture.pass(1_000)
    expect([(await runs.find('r')).status, idCount('mail')]).toEqual(['completed', ids])
  })
}

test('a fork shares a step that has taken its name from a catch', async (fixture) => {
  const { step, named, undo, down, log } = shop(fixture, 'pay')
  const { runs, repair } = await brokenFor('resume')(fixture, async (flow) => {
    await step(flow, 'pay').catch(async (error) => {
      await named(flow, 'book', 'loss')
      throw error
    })
    await named(flow, 'book', 'sale', undo('sale'))
    await flow.sleep('pause', 60_000)
  })
  down.clear()
  await repair()
  await runs.retry('r')
  await fixture.pass(1_000)
  const fork = await runs.fork('r', { before: 'pause' })
  for (const id of ['r', fork.id]) {
    await fixture.pass(1_000)
    expect(log()).toBe('pay loss pay sale')
    await runs.cancel(id)
  }
  await fixture.pass(1_000)
  expect(log()).toBe('pay loss pay sale undo-sale')
})

test('cancelAll does not count a run that is parked after an earlier cancel', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    await flow.step('pay', () => 1, { compensate: () => refuse('no refunds') })
    await flow.sleep('pause', 60_000)
  })
  await fixture.pass(1_000)
  expect(await runs.cancelAll()).toBe(1)
  await fixture.pass(1_000)
  expect(await runs.cancelAll()).toBe(0)
})
