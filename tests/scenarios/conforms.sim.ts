/**
 * Conformance of our own drivers and engine models as tests; and mutations of them, each of which must turn a named
 * case red.
 */
import { expect, it } from 'vitest'
import type { Driver, Port, Stores } from '../../src/core/ports/driver.ts'
import { CheckFailed } from '../../src/testing/conformance/assertions.ts'
import { conformance, type DriverUnderTest } from '../../src/testing/driver-conformance.ts'

/** A test for each case of the port. */
export function conforms<Name extends Port>(
  driver: DriverUnderTest<NoInfer<Name>>,
  port: Name,
): void {
  for (const { name, run } of conformance(driver, port)) {
    it(name, async (context) => {
      const { skipped } = await run()
      if (skipped !== undefined) context.skip(skipped)
    })
  }
}

/** A bug that real engines have had. */
export interface Mutation<Store> {
  readonly name: string
  /** The case that must turn red. */
  readonly caughtBy: string
  /** Every client gets the store through this. Default: the driver is broken by itself. */
  broken?(store: Store): Store
}

const unchanged = <Store>(store: Store): Store => store

/** A test for each mutation: is it caught by the case that is made for it? */
export function catches<Name extends Port>(
  driver: DriverUnderTest<NoInfer<Name>>,
  port: Name,
  mutations: readonly Mutation<Stores[Name]>[],
): void {
  for (const { name, caughtBy, broken = unchanged } of mutations) {
    it(`G-14: ${name}`, async () => {
      const through = (sound: Driver<Name>): Driver<Name> => ({
        ...sound,
        async open(context) {
          const stores = await sound.open(context)
          return { ...stores, [port]: broken(stores[port] as Stores[Name]) }
        },
      })
      const mutant: DriverUnderTest<Name> =
        typeof driver === 'function' ? (world) => through(driver(world)) : through(driver)
      const one = conformance(mutant, port).find((known) => known.name.endsWith(caughtBy))
      if (one === undefined) throw new Error(`there is no case "${caughtBy}"`)
      await expect(one.run()).rejects.toThrow(CheckFailed)
    })
  }
}
