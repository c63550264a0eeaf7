// Runs the guarantee matrix, records its histories and writes the page from all that are there, at their paths below FOLDER.
//
//   npm run build && node tests/features/coordination/guarantees/matrix.mjs --into FOLDER [--engines redis,etcd] [--faults pause,failover]
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { engines } from './engines.mjs'
import { pageOf, pagePath, resultsPath } from './page.mjs'
import { engineFaults, historyOf, holderFaults } from './scenario.mjs'
import { waitingCost } from './waiters.mjs'

const { values } = parseArgs({
  options: {
    into: { type: 'string', default: 'build' },
    engines: { type: 'string', default: Object.keys(engines).join() },
    faults: { type: 'string', default: [...holderFaults, ...engineFaults].join() },
  },
})
const chosen = (faults) => faults.filter((fault) => values.faults.split(',').includes(fault))
const data = mkdtempSync(join(tmpdir(), 'holdfast-guarantees-'))
process.on('exit', () => rmSync(data, { recursive: true, force: true, maxRetries: 5 }))
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))

for (const engine of values.engines.split(',').filter(Boolean)) {
  if (!Object.hasOwn(engines, engine)) throw new Error(`--engines are of ${Object.keys(engines)}`)
  const beganMs = performance.now()
  const [folder, target] = [join(data, engine), join(values.into, resultsPath, engine)]
  for (const path of [folder, target]) mkdirSync(path, { recursive: true })
  const record = (name, lines) =>
    lines &&
    writeFileSync(
      join(target, `${name}.jsonl`),
      lines.map((line) => `${JSON.stringify(line)}\n`).join(''),
    )
  const deployment = await engines[engine].start(folder)
  const run = async (fault) => record(fault, await historyOf(engine, deployment, fault, folder))
  // These mostly wait, and leave the engine alone.
  await Promise.all([
    ...chosen(holderFaults).map(run),
    engine.startsWith('planted') ||
      waitingCost(engine, deployment.urls).then((cost) => record('waiters', [cost])),
  ])
  for (const fault of chosen(engineFaults)) await run(fault)
  await deployment.stop()
  process.stdout.write(`${engine}: ${Math.round((performance.now() - beganMs) / 1_000)} s\n`)
}
mkdirSync(dirname(join(values.into, pagePath)), { recursive: true })
writeFileSync(join(values.into, pagePath), pageOf(values.into))
process.exit() // pools of the drivers are still open
