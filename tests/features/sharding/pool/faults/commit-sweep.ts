/**
 * Injects a fault at each statement of a commit in turn. Whatever happens, the transaction ends in all databases or in none, the
 * caller learns the truth, and nothing stays locked once another process has recovered.
 */
import { describe, expect, it } from 'vitest'
import { rowsOf } from '../shop.ts'
import { type Bank, type BankProcess, endOf } from './bank.ts'
import type { Statement } from './wires.ts'

type Fault = (statement: Statement, process: BankProcess) => Promise<unknown>

const after =
  (fault: Fault): Fault =>
  (statement, process) =>
    statement.send().then(() => fault(statement, process))
const cut: Fault = (statement) => statement.cut()
const outage: Fault = (statement, { wires }) => {
  wires.down.add(statement.database)
  return statement.cut()
}
const crash: Fault = (statement, { wires }) => wires.crash().then(statement.cut)

const faults = {
  'an error in place of': (statement) => statement.refuse(),
  'a lost connection before': cut,
  'a lost connection after': after(cut),
  'an outage before': outage,
  'an outage after': after(outage),
  'a crash before': crash,
  'a crash after': after(crash),
} satisfies Record<string, Fault>

/**
 * A letter writes an account in that database, and `(b)` only reads one. `job` writes one of Holdfast's tables, in `a`, and `rate`
 * a broadcast table.
 */
const transactions = ['a b c', '(b) c a', 'job b c', 'b job c', 'b rate', 'b', '(a) b']
/** A commit of MySQL has three times as many statements, so CI tries only those that use XA in different ways. */
const transactionsOnMysql = ['a b c', 'job b c', 'b', '(a) b']

/** The other statements only label connections, and restore their settings. */
const isDecisive = (text: string) => /PREPARE|COMMIT|holdfast_branch \(.*\([?$]/.test(text)

let count = 0

export function transactionOf(bank: Bank, shape: string) {
  const note = `sweep ${++count}`
  const parts = shape.split(' ')
  const stepOf = (part: string) => {
    if (part === 'job') return `INSERT INTO holdfast_branch VALUES ('${note}', '', ${Date.now()})`
    if (part === 'rate') return `UPDATE rates SET note = '${note}'`
    return part.startsWith('(') ? bank.read(part[1]) : bank.write(part, note)
  }
  const written = parts.filter((part) => part.length === 1).sort()
  const hasRate = parts.includes('rate')
  const hasJob = parts.includes('job')
  return {
    steps: ['BEGIN', ...parts.map(stepOf)],
    whole: `${written.join('')}${hasRate ? 'abc' : ''}${hasJob ? ' job' : ''}`,
    hasTwoPhases: written.length > 1 || hasRate,
    /** It looks for the job first, so a job without its rows cannot be an artefact of two reads. */
    async shown(isFinal = false): Promise<string> {
      const text = `SELECT id FROM holdfast_branch WHERE id = '${note}'`
      const jobs = hasJob ? await rowsOf(bank.real.a, text) : []
      const rates = hasRate ? await bank.showing(note, isFinal, 'rates') : ''
      return `${await bank.showing(note, isFinal)}${rates}${jobs.length > 0 ? ' job' : ''}`
    },
  }
}

/** Statements of different databases run concurrently, so only their position in one database repeats. */
type Point = { readonly database: string; readonly position: number; readonly text: string }

async function commitWith(bank: Bank, steps: string[], onStatement) {
  const { wires, atomic } = bank.first
  const sent: Point[] = []
  async function arm() {
    wires.hook = (statement) => {
      const { database, text } = statement
      const position = sent.filter((point) => point.database === database).length
      sent.push({ database, position, text })
      return onStatement(statement, position)
    }
  }
  const answers = await bank.run(atomic, steps, arm, 'COMMIT')
  await wires.settle()
  wires.heal()
  expect(answers.slice(0, -1).filter((answer) => answer instanceof Error)).toEqual([])
  return { sent, answer: answers.at(-1) }
}

async function tryFault(bank: Bank, shape: string, fault: string, at: Point) {
  const { steps, whole, shown, hasTwoPhases } = transactionOf(bank, shape)
  const label = `${fault} ${at.text} in ${at.database}`
  const states: string[] = []
  const { other } = bank
  const { events } = bank.first
  events.length = 0
  const { answer } = await commitWith(bank, steps, async (statement: Statement, position) => {
    if (statement.database !== at.database || position !== at.position) return statement.send()
    await statement.hold(async () => states.push(await shown()))
    return faults[fault](statement, bank.first)
  })
  expect(states, `${label} was injected`).toHaveLength(1)
  const end = endOf(answer)
  const left = await bank.prepared()
  states.push(await shown())
  if (end === 'ok') expect([states.at(-1), left], label).toEqual([whole, []])
  if (left.length > 0 && end !== 'unknown')
    expect(events, label).toContainEqual(expect.objectContaining({ event: 'branchRecoveryFailed' }))
  if (hasTwoPhases && fault.startsWith('a lost connection')) {
    // All databases still answer, so the caller need not wait for a recovery.
    expect(left, label).toEqual([])
    expect(end, label).toMatch(/^(ok|not-applied)$/)
  }

  if (left.length > 0) {
    other.wires.hook = async (statement) => {
      const result = await statement.send()
      if (whole.endsWith('job') && /COMMIT/.test(statement.text)) states.push(await shown())
      return result
    }
    await other.scan(3)
    other.wires.heal()
    expect(await bank.prepared(), label).toEqual([])
  }
  const final = await shown(true)
  if (end === 'ok' || /has committed/.test(answer.message)) expect(final, label).toBe(whole)
  else if (end === 'unknown') expect([whole, ''], label).toContain(final)
  else expect(final, `${label}: ${answer.message}`).toBe('')
  for (const state of states.filter(Boolean)) {
    expect(final, `${label}: ${state} was visible`).toBe(whole)
    if (state.endsWith('job')) expect(state, label).toBe(whole)
  }
  if (end !== 'ok') expect(end, label).toMatch(/^(unknown|not-applied|22012|ER_SIGNAL_EXCEPTION)$/)
  await bank.expectClean(bank.first, label)
}

/** @param isThorough whether every fault meets every statement. Otherwise only errors meet those that decide nothing. */
export function commitSweep(bank: Bank, isThorough = false): void {
  const kinds = Object.keys(faults).filter((fault) => isThorough || fault !== 'a crash before')
  const isShort = !isThorough && bank.engine !== 'postgres'
  describe.each(isShort ? transactionsOnMysql : transactions)('the commit of %s', (shape) => {
    it.each(kinds)('is atomic with %s any statement', async (fault) => {
      const { steps, whole, shown } = transactionOf(bank, shape)
      const { sent, answer } = await commitWith(bank, steps, (statement) => statement.send())
      expect([endOf(answer), await shown(true)]).toEqual(['ok', whole])
      const isWide = isThorough || fault.startsWith('an error')
      const points = sent.filter(({ text }) => isWide || isDecisive(text))
      expect(points.length).toBeGreaterThan(0)
      for (const point of points) await tryFault(bank, shape, fault, point)
    })
  })
}

export function wholeCommitSweep(bank: Bank): void {
  commitSweep(bank, true)
}
