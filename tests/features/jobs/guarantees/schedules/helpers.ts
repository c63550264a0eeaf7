/** A set of schedules whose stored records a test can read and change. */
import { job, schedules } from 'holdfast/jobs'
import { dayMs, down, spy } from '../helpers.ts'

export const space = 'schedules/s'

export const daily = { everyMs: dayMs }

export async function define(node, options = {}, to = job(node, 'j')) {
  const records = await node.port('records')
  const read = async (key = 'a') => JSON.parse((await records.get(space, key)).value)
  async function write(key, value, more = {}) {
    const expected = (await records.get(space, key))?.version ?? 'absent'
    await records.put({ space, key, expected, value, ...more })
  }
  const change = async (changes, more?) =>
    write('a', JSON.stringify({ ...(await read()), ...changes }), more)
  return { to, set: schedules(node, 's', { to, ...options }), records, read, write, change }
}

/** Refuses the writes to one space that a full store would refuse. */
export function actAsFull(records, fullSpace: string): void {
  spy(records, 'put', (send, write) =>
    write.space === fullSpace && write.value && !write.evenIfFull ? down() : send(),
  )
}
