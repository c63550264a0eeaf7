import { expect, it, vi } from 'vitest'
import { partitionedNetwork } from './network.ts'

const names = ['a', 'b', 'c']
const patiently = { timeout: 120_000 }

it('CO-3, CO-4, CO-6: no old value is read in a partition, or after kill -9 of the directory', async (context) => {
  const network = await partitionedNetwork(
    context,
    new URL('mesi.live-child.mjs', import.meta.url),
    names,
  )
  const get = (name: string) => network.call(name, 'get', 'x').catch(({ code }) => code)
  let last = 0

  /** A starved process may lose a value or its role, so this waits for a hit. No answer on the way may be old. */
  const share = (writer: string, reader: string) =>
    vi.waitUntil(async () => {
      if (await network.call(writer, 'set', 'x', ++last).catch(() => true)) return false
      const read = await get(reader)
      expect([last, undefined, 'unavailable']).toContain(read)
      return read === last
    }, patiently)
  const roles = () =>
    vi.waitUntil(async () => {
      const results = await Promise.all(names.map((name) => network.call(name, 'isDirectory')))
      const directory = names[results.indexOf(true)]
      return (
        directory !== undefined &&
        ([directory, ...names.filter((name) => name !== directory)] as [string, string, string])
      )
    }, patiently)

  const cut = await vi.waitFor(async () => {
    network.heal()
    const [, writer, reader] = await roles()
    await network.call(writer, 'set', 'x', ++last)
    expect(await get(reader)).toBe(last)
    network.partition(reader)
    await vi.waitFor(() => network.call(writer, 'set', 'x', ++last), { timeout: 15_000 })
    return { writer, reader }
  }, patiently)
  expect(['unavailable', undefined]).toContain(await get(cut.reader))
  network.heal()
  await share(cut.writer, cut.reader)

  const [directory, writer, reader] = await roles()
  await network.kill(directory)
  await share(writer, reader)
})
