/**
 * `holdfast lab`: serves the one file of the Lab, or copies it.
 */

import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import { stopRequested } from '../stop-request.ts'

const pageUrl = new URL('../../lab/index.html', import.meta.url)

export async function saveLab(path: string, fragment: string): Promise<void> {
  await writeFile(path, await readFile(pageUrl), { mode: fileMode }).catch(
    (cause: NodeJS.ErrnoException) => {
      throw new InvalidArgumentError(
        `--out is "${path}" (${cause.code}); expected a file that can be written`,
        { cause },
      )
    },
  )
  process.stdout.write(`The Lab is at ${pathToFileURL(path)}${fragment}\n`)
}

/** Serves until SIGINT or SIGTERM. */
export async function serveLab(listen: string, fragment: string): Promise<void> {
  const page = await readFile(pageUrl)
  const server = createServer((request, response) => {
    if (request.url?.split('?')[0] !== '/') response.writeHead(404).end()
    else response.writeHead(200, { 'content-type': 'text/html; charset=utf-8' }).end(page)
  })
  const host = listen.slice(0, listen.lastIndexOf(':'))
  server.listen(Number(listen.slice(host.length + 1)), host.replaceAll(/[[\]]/g, ''))
  await once(server, 'listening').catch((cause: NodeJS.ErrnoException) => {
    throw new UnavailableError(
      `cannot listen at ${listen} (${cause.code}); name another address with --listen`,
      { cause },
    )
  })
  const stopping = stopRequested()
  process.stdout.write(
    `The Lab is at http://${host}:${(server.address() as AddressInfo).port}/${fragment}\n`,
  )
  await stopping
  server.close()
  server.closeAllConnections()
}
