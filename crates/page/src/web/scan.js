// One pass of a search through a topic. The broker keeps no state: each request returns the cursor for the next one.

import { pause, post } from './api.js'
import { make, styled } from './elements.js'
import { count, number } from './format.js'

// The broker is busy, or a partition has no leader.
const RETRIABLE = [429, 503]

export class Scan {
  totals = { passed: 0, scanned: 0, unreadable: 0, undecodable: 0 }
  found = 0
  isDone = false

  constructor(query) {
    this.query = query
  }

  // Reads on, and returns up to `limit` matches. A response that is no longer wanted does not move the cursor, so the
  // scan can go on later without a gap.
  async next(isWanted, limit) {
    const page = await post('search', { ...this.query, count: limit, cursor: this.cursor }).catch(error => ({ error }))
    if (!isWanted()) return []
    this.delay = page.error?.message
    if (page.error) {
      if (!RETRIABLE.includes(page.error.status)) throw page.error
      await pause(1000)
      return []
    }
    for (const name in this.totals) this.totals[name] += page[name]
    const matches = this.query.lines ? page.lines : page.messages
    this.found += matches.length
    this.cursor = page.cursor
    this.isDone = page.cursor === null
    this.percent = Math.floor(100 * this.totals.passed / (this.totals.passed + page.left || 1))
    return matches
  }

  get counts() {
    return `${number(this.found)} found in ${count(this.totals.scanned, 'message')}`
  }

  progress() {
    return [
      make('progress', { max: 100, value: this.percent }), styled('', ` Searching… ${this.counts}. `),
      styled('warning', this.delay && `${this.delay} Trying again…`),
    ]
  }

  // Why matches may be missing from the part that was searched. Empty if none can be.
  get gaps() {
    const { unreadable, undecodable } = this.totals
    const reasons = [
      unreadable > 0 && `${count(unreadable, 'message')} could not be read`,
      undecodable > 0 && `${count(undecodable, 'message')} could not be decoded with a schema`,
    ].filter(Boolean)
    return reasons.length ? `Matches may be missing: ${reasons.join(', and ')}.` : ''
  }
}
