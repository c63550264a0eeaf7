/** An archive that release 0.2 began is continued by this build, then by the previous release, and restored. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { files } from '../../../src/api/drivers/files.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import {
  type Ledger,
  postgresLedger,
  sqliteLedger,
} from '../../features/recovery/backup/databases.ts'
import { backupProcess, defined, windows, writer } from '../../features/recovery/backup/fixture.ts'
import { builtRelease, previousRelease, releases } from '../stores.mjs'

function archiverOf(commit: string): string {
  const program = join(builtRelease(commit), 'archiver.mjs')
  copyFileSync('tests/features/recovery/backup/backup.live-child.mjs', program)
  return program
}

async function expectContinued(open: () => Promise<Ledger>): Promise<void> {
  const programs = [archiverOf(releases['0.2']), undefined, archiverOf(previousRelease)]
  const ledger = await open()
  const writes = writer(ledger)
  const { nightly, folder } = defined(ledger)
  const moments: Date[] = []
  for (const program of programs) {
    const own = defined(ledger, { to: files(folder) })
    const stop = program === undefined ? own.stop : backupProcess(ledger, folder, program).kill
    if (program === undefined) await own.node.start()
    await nightly.wait()
    moments.push(await writes.moment())
    await nightly.wait()
    await stop()
  }
  await writes.stop()
  // The end of the first base backup, which in 0.2 no commit need follow at once.
  for (const at of [...moments, (await windows(nightly))[0]?.since ?? new Date(0)])
    await writes.expectRestored(nightly, at)
  expect((await windows(nightly))[0]?.source).toBeUndefined()
}

const title = 'PI-1: releases take turns on one archive, and every moment is restored'
it(`${title}, on SQLite`, () => expectContinued(sqliteLedger), 900_000)
engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  it(title, () => expectContinued(postgresLedger), 900_000)
})
