import process from 'node:process'
import { expect, it } from 'vitest'
import { guardTurn } from '../../../../src/core/runtime/nodejs/tasks.ts'

it('guards that overlap leave process.emit as it was', () => {
  const { emit } = process
  const got = []
  const guard = (name) => guardTurn({ onUnhandledRejection: () => got.push(name) })
  const ends = ['a', 'b', 'c'].map(guard)
  process.emit('unhandledRejection', new Error('of the last turn'), Promise.resolve())
  for (const end of ends) end()
  expect([got, process.emit === emit]).toEqual([['c'], true])
})
