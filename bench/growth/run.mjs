/**
 * Does cost stay flat? Prints Markdown tables of cost per operation and of memory: in large stores, with many consumers,
 * and on Postgres behind an open transaction. Each case has a process and a server of its own.
 *
 *   node bench/growth/run.mjs [--only REGEXP] [--sizes 100000,1000000] [--consumers 10,100] [--open-minutes 10] [--rate 20]
 *
 * `--only` selects cases by names such as "size: sagas on Redis", "consumers: jobs on SQLite" and
 * "open transaction: messages on Postgres". `--rate` is operations per second behind the open transaction.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism, loadavg } from 'node:os'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { consumers } from './consumers.mjs'
import { engines } from './engines.mjs'
import { openTransaction, operations } from './open-transaction.mjs'
import { sizes, stores } from './sizes.mjs'
import { work } from './work.mjs'

const text = (fallback) => ({ type: 'string', default: fallback })
const { values } = parseArgs({
  options: {
    only: text(''),
    sizes: text('100000,1000000'),
    consumers: text('10,100'),
    'open-minutes': text('10'),
    rate: text('20'),
    case: text(''),
  },
})

function positive(flag) {
  const numbers = values[flag].split(',').map(Number)
  if (numbers.every((number) => number > 0)) return numbers.sort((a, b) => a - b)
  throw new Error(`--${flag} is "${values[flag]}"; expected numbers above 0`)
}
const settings = {
  sizes: positive('sizes'),
  consumers: positive('consumers'),
  openMinutes: positive('open-minutes')[0],
  rate: positive('rate')[0],
}

const everywhere = Object.keys(engines)
const sections = [
  {
    title: 'size',
    run: sizes,
    features: Object.keys(stores),
    enginesOf: (feature) => stores[feature].engines ?? everywhere,
  },
  { title: 'consumers', run: consumers, features: Object.keys(work), enginesOf: () => everywhere },
  {
    title: 'open transaction',
    run: openTransaction,
    features: Object.keys(operations),
    enginesOf: () => ['Postgres'],
    // These cases mostly wait.
    isParallel: true,
  },
]
const casesOf = ({ title, run, features, enginesOf }) =>
  features.flatMap((feature) =>
    enginesOf(feature).map((engine) => ({
      name: `${title}: ${feature} on ${engine}`,
      run,
      feature,
      engine,
    })),
  )

async function runHere({ run, feature, engine }) {
  // The test kit's watchdog then ends the server.
  process.once('disconnect', () => process.exit())
  const opened = await engines[engine]()
  try {
    await run(opened, feature, settings, (row) => process.send(row))
  } finally {
    await opened.stop()
  }
  process.disconnect()
}

async function runInChild({ name }) {
  const rows = []
  const args = [...process.argv.slice(2), '--case', name]
  const child = fork(import.meta.filename, args, { execArgv: ['--expose-gc'] })
  child.on('message', (row) => {
    console.error(lineOf(Object.values(row).map(shown)))
    rows.push(row)
  })
  const [code, signal] = await once(child, 'close')
  if (code !== 0) {
    console.log(`The case "${name}" failed with ${signal ?? `exit code ${code}`}.\n`)
    process.exitCode = 1
  }
  // The sizes of one operation stand together.
  const place = (row) => rows.findIndex(({ operation }) => operation === row.operation)
  return rows.toSorted((a, b) => place(a) - place(b))
}

const lineOf = (cells) => `| ${cells.join(' | ')} |`
const shown = (value) =>
  typeof value === 'number' ? Number(value.toPrecision(3)).toLocaleString('en') : (value ?? '')

function tableOf(rows) {
  const columns = [...new Set(rows.flatMap(Object.keys))]
  const rules = columns.map((column) => (typeof rows[0][column] === 'string' ? '---' : '--:'))
  const cells = rows.map((row) => columns.map((column) => shown(row[column])))
  return [columns, rules, ...cells].map(lineOf).join('\n')
}

async function runAll() {
  const only = new RegExp(values.only, 'i')
  const isChosen = ({ name }) => only.test(name)
  if (!sections.flatMap(casesOf).some(isChosen)) throw new Error(`no case matches ${only}`)
  const machine = `Node ${process.versions.node}, ${availableParallelism()} cores`
  console.log(`${machine}, load ${loadavg()[0].toFixed(1)} before the run.`)
  console.log('Processor time, commands and buffers are per operation.\n')
  for (const section of sections) {
    const cases = casesOf(section).filter(isChosen)
    const rows = []
    if (section.isParallel) rows.push(...(await Promise.all(cases.map(runInChild))).flat())
    else for (const one of cases) rows.push(...(await runInChild(one)))
    if (rows.length > 0) console.log(`## Growth: ${section.title}\n\n${tableOf(rows)}\n`)
  }
}

if (values.case === '') await runAll()
else await runHere(sections.flatMap(casesOf).find(({ name }) => name === values.case))
