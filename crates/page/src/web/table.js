// A table that can be sorted. It draws only its first rows, so that thousands of topics do not slow down the page.

import { button, make, update } from './elements.js'
import { number } from './format.js'

const ROWS_AT_ONCE = 100

// A column has a `title`, and a function `value` that gives what a row is sorted by. It may also have a function `cell`
// that draws the row differently, and a `style`. Columns with the style `optional` are hidden on phones.
export function numberColumn(title, value, style = '', format = number) {
  return { title, value, cell: row => format(value(row)), style: `number ${style}`, descending: true }
}

export class Table {
  // `sortBy` is the title of a column. Without it, the rows keep their order until a title is clicked.
  constructor(columns, { empty, sortBy }) {
    Object.assign(this, { columns, empty, rows: [], limit: ROWS_AT_ONCE })
    this.sorted = columns.find(column => column.title === sortBy)
    this.descending = this.sorted?.descending
    this.element = make('div', { class: 'card rows' }, make('p', { class: 'soft' }, 'Loading…'))
  }

  show(rows = this.rows) {
    this.rows = rows
    if (!rows.length) return update(this.element, [make('p', { class: 'soft' }, this.empty)])
    const cell = (column, row) => make('td', { class: column.style }, (column.cell ?? column.value)(row))
    const body = this.inOrder().slice(0, this.limit).map(row => make('tr', {}, this.columns.map(column => cell(column, row))))
    const head = make('tr', {}, this.columns.map(column => this.title(column)))
    const more = button(`Show more (${number(this.limit)} of ${number(rows.length)})`, () => {
      this.limit *= 3
      this.show()
    })
    const table = make('table', {}, make('thead', {}, head), make('tbody', {}, body))
    update(this.element, [table, rows.length > this.limit && make('p', {}, more)])
  }

  inOrder() {
    if (!this.sorted) return this.rows
    const value = row => this.sorted.value(row) ?? -1
    const sign = this.descending ? -1 : 1
    return this.rows.toSorted((a, b) => sign * ((value(a) > value(b)) - (value(a) < value(b))))
  }

  title(column) {
    const order = column === this.sorted && (this.descending ? 'descending' : 'ascending')
    return make('th', { class: column.style, 'aria-sort': order }, button(column.title, () => {
      this.descending = column === this.sorted ? !this.descending : column.descending
      this.sorted = column
      this.show()
    }))
  }
}
