/** The guide's recipe, word for word: Flink SQL joins two Holdfast topics on Kafka, and Holdfast reads the result. */
import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith, kafkaServer, postgresServer } from '../../../src/api/testing/engines.ts'
import { enginePath } from '../../../src/testing/engines/availability.ts'
import { root, samples } from '../../docs/samples.ts'

function start(cwd: string, command: string, ...args: string[]): () => string {
  const child = spawn(command, args, { cwd })
  onTestFinished(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (data) => {
      output += data
    })
  }
  return () => output
}

engineSuiteWith(describe, { controlled: true })(
  ['kafka', 'flink', 'postgres'],
  'the Flink recipe',
  () => {
    test('joins orders with their payments', async () => {
      const [server, database] = await Promise.all([kafkaServer(), postgresServer()])
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-flink-'))
      onTestFinished(async () => {
        await Promise.all([server.stop(), database.stop()])
        rmSync(folder, { recursive: true })
      })
      mkdirSync(join(folder, 'node_modules'))
      symlinkSync(root, join(folder, 'node_modules/holdfast'))
      const blocks = samples().filter(({ testedBy }) => testedBy?.endsWith('/flink.long.test.ts'))
      for (const { language, code } of blocks) {
        const file = language === 'sql' ? 'paid.sql' : 'shop.mjs'
        const local = code
          .replaceAll('localhost:9092', new URL(server.url).host)
          .replace('postgres://localhost:5432/shop', database.url)
        writeFileSync(join(folder, file), local)
      }

      const shop = start(folder, process.execPath, 'shop.mjs')
      await expect.poll(shop, { timeout: 120_000 }).toContain('sent')
      const classPath = `${dirname(enginePath('flink'))}:${dirname(enginePath('flink'))}/*`
      const options = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', `-Djava.io.tmpdir=${folder}`]
      const flink = start(folder, 'java', ...options, '-cp', classPath, 'FlinkSql', 'paid.sql')
      await expect.poll(() => shop() + flink(), { timeout: 180_000 }).toContain('o-1 王芳 500')
      expect(shop()).not.toContain('o-2')
    })
  },
)
