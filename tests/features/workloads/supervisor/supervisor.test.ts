import { expect, it } from 'vitest'
import { supervisor, workload } from '../../../../src/api/compute.ts'
import { createTrend } from '../../../../src/features/workloads/supervisor/diagnosis.ts'
import { type AgentFixture, withAgents } from '../../../scenarios/workload/fixture.sim.ts'

const well = { answer: () => ({ status: 200 }) }

/** Two agents. `actions` are all that the supervisor has done. */
async function supervised({ node, addAgent, heard }: AgentFixture, copies: number) {
  await addAgent('a')
  await addAgent('b')
  const health = { path: '/', everyMs: 1_000, startMs: 0 }
  const web = workload(node, 'web', {
    command: ['web'],
    copies,
    needs: { memoryMb: 256 },
    health,
    drainMs: 1_000,
  })
  supervisor(node, 'shop', { workloads: [web], restartsMax: 3, everyMs: 20_000, sickShareMax: 0.3 })
  await node.start()
  const events = ['copyRestarted', 'copyMoved', 'workloadQuarantined', 'failurePredicted']
  return { web, actions: () => events.flatMap(heard).map(({ name }) => name) }
}

it(
  'HL-2: a crash loop that is due to the machine is healed on another',
  withAgents(async (fixture) => {
    fixture.behave(({ machine, exit }) => {
      if (machine === 'b') fixture.node.runtime.timers.schedule(50, () => exit('exit 1'))
      return well
    })
    const { actions } = await supervised(fixture, 2)
    await fixture.pass(30_000)
    expect(fixture.running()).toEqual(['a:web', 'a:web'])
    expect(actions()).toEqual(['copyMoved'])
    expect(fixture.heard('copyRecovered')).toHaveLength(1)
  }),
)

it(
  'HL-2: a crash loop that moves along is quarantined until an operator ends that',
  withAgents(async (fixture) => {
    const { node, behave, pass, started } = fixture
    behave(({ exit }) => {
      node.runtime.timers.schedule(50, () => exit('exit 1'))
      return {}
    })
    const names: string[] = []
    node.on('workloadQuarantined', ({ name }) => names.push(name))
    const { web, actions } = await supervised(fixture, 1)
    await pass(20_000)
    const { length } = started
    behave(() => well)
    await pass(25_000)
    expect([names, actions()]).toEqual([['web'], ['copyMoved', 'workloadQuarantined']])
    expect(started).toHaveLength(length)
    expect((await web.status()).copies).toMatchObject([{ state: 'quarantined' }])
    await web.resume()
    await pass(3_000)
    expect((await web.status()).ready).toBe(1)
  }),
)

it.for([
  {
    what: 'restarts a deaf process once',
    answer: undefined,
    done: ['copyRestarted'],
    ready: 3,
  },
  { what: 'leaves one alone that answers 503', answer: { status: 503 }, done: [], ready: 2 },
])('HL-1, HL-5: it $what', ({ answer: result, done, ready }) =>
  withAgents(async (fixture) => {
    fixture.behave((_, ageMs) =>
      fixture.started.length > 1
        ? well
        : { answer: () => (ageMs() < 2_000 ? well.answer() : result), terminated() {} },
    )
    const { web, actions } = await supervised(fixture, 3)
    await fixture.pass(15_000)
    expect(actions()).toEqual(done)
    expect((await web.status()).ready).toBe(ready)
    expect(fixture.started).toHaveLength(3 + done.length)
  })(),
)

it(
  'HL-5: copies that leak are replaced before their memory is full, without a gap',
  withAgents(async (fixture) => {
    const ends: { memoryMb: number; others: number }[] = []
    fixture.behave((_, ageMs) => {
      const usage = () => ({ cpuMs: 0, memoryMb: 100 + ageMs() / 250 })
      return {
        ...well,
        usage,
        ended: () => void ends.push({ ...usage(), others: fixture.running().length - 1 }),
      }
    })
    const reasons: string[] = []
    fixture.node.on('failurePredicted', ({ reason }) => reasons.push(reason))
    await supervised(fixture, 3)
    await fixture.pass(35_000)
    expect(reasons).toEqual(Array(3).fill(expect.stringContaining('its memory only grows')))
    expect(ends.filter(({ memoryMb, others }) => memoryMb < 256 && others >= 3)).toHaveLength(3)
  }),
)

it.for([
  { what: 'replaces one copy that gets slower', slow: 1, done: ['failurePredicted'] },
  { what: 'replaces none if all get slower', slow: 3, done: [] },
])('HL-1, HL-5: it $what', ({ slow, done }) =>
  withAgents(async (fixture) => {
    fixture.behave((_, ageMs) =>
      fixture.started.length > slow
        ? well
        : { answer: () => ({ status: 200, afterMs: ageMs() / 50 }) },
    )
    const { actions } = await supervised(fixture, 3)
    await fixture.pass(30_000)
    expect(actions()).toEqual(done)
  })(),
)

it(
  'HL-4: above sickShareMax, hung copies are restarted one at a time, and each gets its turn',
  withAgents(async (fixture) => {
    const { node, pass, heard, started } = fixture
    const { clock } = node.runtime
    let isHung = false
    const startedAtMs: number[] = []
    fixture.behave((_, ageMs) => {
      startedAtMs.push(clock.monotonicMs())
      const { length } = started
      // The first replacement hangs again.
      const hangs = () => (length <= 3 && isHung) || (length === 6 && ageMs() > 100)
      return { answer: () => (hangs() ? undefined : well.answer()), terminated() {} }
    })
    const { web } = await supervised(fixture, 5)
    await pass(2_000)
    isHung = true
    await pass(25_000)
    const restarted = heard('copyRestarted').map(({ copy }) => copy)
    expect([restarted.length, new Set(restarted.slice(0, 3)).size]).toEqual([4, 3])
    // A hung copy takes the whole `drainMs` to end.
    for (const index of [6, 7, 8])
      expect(startedAtMs[index] - startedAtMs[index - 1]).toBeGreaterThanOrEqual(1_000)
    expect(heard('alertRaised')).toHaveLength(1)
    expect((await web.status()).ready).toBe(5)
  }),
)

it.for([
  { what: 'stays above its memory', memoryAt: (ms) => (ms < 3_000 ? 100 : 300), replaced: 1 },
  {
    what: 'has peaks above its memory',
    memoryAt: (ms) => (ms % 15_000 < 12_000 ? 300 : 100),
    replaced: 0,
  },
])('HL-5: a copy that $what is replaced $replaced times, without a gap', ({ memoryAt, replaced }) =>
  withAgents(async (fixture) => {
    const othersAtEnd: number[] = []
    fixture.behave((_, ageMs) => {
      if (fixture.started.length > 1) return well
      const ended = () => void othersAtEnd.push(fixture.running().length - 1)
      return { ...well, ended, usage: () => ({ cpuMs: 0, memoryMb: memoryAt(ageMs()) }) }
    })
    await supervised(fixture, 1)
    await fixture.pass(32_000)
    expect(othersAtEnd).toEqual(Array(replaced).fill(1))
    expect(fixture.heard('failurePredicted').slice(0, 1)).toMatchObject(
      Array(replaced).fill({ reason: expect.stringContaining('over 256 MB') }),
    )
  })(),
)

it(
  'HL-4: a data centre in which all are crashing is left alone, with one alert',
  withAgents(async (fixture) => {
    const { node, pass, heard } = fixture
    let isBurning = false
    fixture.behave(({ machine, exit }) => ({
      answer() {
        if (!isBurning || machine !== 'a') return well.answer()
        node.runtime.timers.schedule(10, () => exit('exit 1'))
        return undefined
      },
    }))
    const { web, actions } = await supervised(fixture, 6)
    await pass(2_000)
    isBurning = true
    await pass(15_000)
    expect(heard('alertRaised')).toHaveLength(1)
    expect(heard('alertCleared')).toEqual([])
    isBurning = false
    await pass(28_000)
    expect(actions()).toEqual([])
    expect(heard('alertCleared')).toHaveLength(1)
    expect((await web.status()).ready).toBe(6)
  }),
)

it(
  'HL-5: a quarantined copy does not hold up the replacement of one that leaks',
  withAgents(async (fixture) => {
    const { node, started, heard } = fixture
    let isReplaced = false
    fixture.behave(({ exit }, ageMs) => {
      if (started.length === 1) {
        const ended = () => {
          isReplaced = true
        }
        return { ...well, ended, usage: () => ({ cpuMs: 0, memoryMb: 100 + ageMs() / 250 }) }
      }
      if (heard('workloadQuarantined').length === 0)
        node.runtime.timers.schedule(50, () => exit('exit 1'))
      return well
    })
    const { actions } = await supervised(fixture, 2)
    await fixture.pass(30_000)
    expect(actions()).toEqual(['copyMoved', 'workloadQuarantined', 'failurePredicted'])
    expect(isReplaced).toBe(true)
  }),
)

it('HL-5: a leak of a week is seen in time; a sawtooth, a step and a warm-up are no trend', () => {
  function firstWarning(memoryAt: (second: number) => number, stepSeconds = 2) {
    const sample = createTrend(60_000, 256)
    for (let second = 0; second < 5_000 * stepSeconds; second += stepSeconds) {
      if (sample(second * 1_000, memoryAt(second)) !== undefined) return memoryAt(second)
    }
    return undefined
  }
  expect(firstWarning((second) => 100 + second / 3_600, 120)).toBeLessThan(256)
  expect(firstWarning((second) => 100 + second / 10 + (second % 8) * 3)).toBeLessThan(256)
  expect(firstWarning((second) => 150 + (second % 40) * 2)).toBeUndefined()
  expect(firstWarning((second) => (second < 100 ? 100 : 250))).toBeUndefined()
  expect(firstWarning((second) => 200 - 100 * Math.exp(-second / 15))).toBeUndefined()
})
