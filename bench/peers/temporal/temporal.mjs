/** The given steps as one workflow on Temporal's development server, which stores in a SQLite file. `temporal` must be on the PATH. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { Client, Connection } from '@temporalio/client'
import { DefaultLogger, NativeConnection, Runtime, Worker } from '@temporalio/worker'

async function startServer() {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address()
  await once(probe.close(), 'close')
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  const flags = ['--headless', '--ip=127.0.0.1', `--port=${port}`, `--db-filename=${folder}/db`]
  const server = spawn('temporal', ['server', 'start-dev', ...flags], {
    stdio: 'ignore',
    env: { ...process.env, TEMPORAL_VERSION_CHECK_DISABLED: '1' },
  })
  await once(server, 'spawn')
  process.on('exit', () => {
    server.kill('SIGKILL')
    rmSync(folder, { recursive: true, force: true })
  })
  return `127.0.0.1:${port}`
}

export async function temporalWorkflow(steps) {
  const address = await startServer()
  await (await Connection.connect({ address, connectTimeout: 60_000 })).close()
  Runtime.install({ logger: new DefaultLogger('ERROR') })
  // Eager starts need the worker's own connection.
  const connection = await NativeConnection.connect({ address })
  const taskQueue = 'bench'
  const worker = await Worker.create({
    connection,
    taskQueue,
    workflowsPath: join(import.meta.dirname, 'workflows.js'),
    activities: { step: (index, input) => steps[index](input) },
  })
  void worker.run()
  const { workflow } = new Client({ connection })
  return (input) =>
    workflow.execute('transfer', {
      taskQueue,
      workflowId: randomUUID(),
      args: [input, steps.length],
      requestEagerStart: true,
    })
}
