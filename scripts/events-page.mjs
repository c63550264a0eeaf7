/**
 * Writes docs/reference/events.md from the event catalogue; with `--check` it only says whether the page is up to date.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'
import { root } from './sources.mjs'

/** Node 20 reads no TypeScript. The catalogue imports only its own parts, so it can be taken without a build. */
async function catalogue() {
  const sources = join(root, 'src/observability')
  const parts = readdirSync(join(sources, 'events')).map((name) => `events/${name}`)
  const compilerOptions = { module: ts.ModuleKind.ESNext, target: ts.ScriptTarget.ES2023 }
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-events-'))
  try {
    mkdirSync(join(folder, 'events'))
    for (const name of ['event-catalogue.ts', ...parts]) {
      const source = readFileSync(join(sources, name), 'utf8').replaceAll(".ts'", ".ts.mjs'")
      writeFileSync(
        join(folder, `${name}.mjs`),
        ts.transpileModule(source, { compilerOptions }).outputText,
      )
    }
    return await import(pathToFileURL(join(folder, 'event-catalogue.ts.mjs')).href)
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const plain = (sentence) =>
  sentence
    .replace(/[[\]]/g, '')
    .replace(/\{(\w+)(?:\|\w+)?\}/g, '*$1*')
    .replaceAll('|', '\\|')

const levels = ({ level, except }) =>
  except === undefined ? level : `${level}; ${except.level} if *${except.field}* is ${except.value}`

const { eventSections } = await catalogue()
const sections = Object.entries(eventSections).map(([title, events]) => {
  const rows = Object.entries(events).map(
    ([name, event]) => `| \`${name}\` | ${levels(event)} | ${plain(event.sentence)} |`,
  )
  return [
    `## ${title}`,
    '',
    '| event | level | what it says |',
    '| --- | --- | --- |',
    ...rows,
  ].join('\n')
})
const page = `# Events

<!-- Written by \`node scripts/events-page.mjs\` from src/observability/event-catalogue.ts. -->

What a node tells while it runs. Words in *italics* are fields of the event; parts whose fields are missing are left
out; *next* is a retry and its pause, or what comes instead. \`error\`: someone must act, or work is lost. \`warn\`: it goes on by itself, but not as it should.

- Say nothing, and warnings, errors and recoveries are lines on standard error. Of equal ones the first five in ten seconds are
  written and the others counted.
- \`holdfast({ observe: [logger(pino())] })\` gives all of them to your logger, with their fields. \`observe: []\` is silence.
- Each event is also published on \`node:diagnostics_channel\` as \`holdfast:EVENT\`, and each span as the
  \`TracingChannel\` \`holdfast:SPAN\`, whatever \`observe\` says.

${sections.join('\n\n')}
`

const path = join(root, 'docs/reference/events.md')
if (!process.argv.includes('--check')) writeFileSync(path, page)
else if (readFileSync(path, 'utf8') !== page) {
  process.stderr.write('docs/reference/events.md is old: run "node scripts/events-page.mjs"\n')
  process.exitCode = 1
}
