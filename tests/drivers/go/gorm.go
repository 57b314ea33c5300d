package main

import (
	"fmt"
	"net/url"
	"time"

	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/gorm/logger"
	"gorm.io/gorm/schema"
)

type Author struct {
	ID      int
	Name    string
	Balance int
	Books   []Book
}

type Book struct {
	ID, AuthorID int
	Title, Price string
	Tags         []Tag `gorm:"many2many:book_tag"`
}

type Tag struct {
	ID   int
	Name string
}

type Sample struct {
	ID, Big           int64
	Amount, Note, Doc string
	Ratio             float64
	Flag              bool
	Raw               []byte
	Born, Moment      time.Time
}

func rows(db *gorm.DB) int64 {
	return must(db.RowsAffected, db.Error)
}

func onGorm(address *url.URL) {
	pool := openSQL(address, "")
	dialect := postgres.New(postgres.Config{Conn: pool})
	if address.Scheme == "mysql" {
		dialect = mysql.New(mysql.Config{Conn: pool})
	}
	db := must(gorm.Open(dialect, &gorm.Config{
		Logger: logger.Discard, NamingStrategy: schema.NamingStrategy{SingularTable: true}}))
	gormRelations(db)
	step("upsert", func() any {
		authors := []Author{{Name: "cid", Balance: 7}, {Name: "eve", Balance: 8}}
		return []any{rows(db.Clauses(clause.OnConflict{Columns: []clause.Column{{Name: "name"}},
			DoUpdates: clause.AssignmentColumns([]string{"balance"})}).Create(&authors)), authors}
	})
	step("batches", func() any {
		tags := make([]Tag, 20)
		for n := range tags {
			tags[n].Name = fmt.Sprint(n)
		}
		return []any{rows(db.CreateInBatches(tags, 8)), tags}
	})
	step("types", func() any {
		for _, id := range []int64{1, 3} {
			rows(db.Save(&Sample{id, 1<<63 - 1, "-0.000001", "a'b\\ 🙂", `{"b": 1}`, 1e-300, false,
				[]byte{0, 255}, moment, moment}))
		}
		var all []Sample
		return []any{rows(db.Order("id").Find(&all)), all, rows(db.Delete(&Sample{}, 2))}
	})
	step("savepoint", func() any {
		var failure string
		check(db.Transaction(func(tx *gorm.DB) error {
			var author Author
			rows(tx.Clauses(clause.Locking{Strength: "UPDATE"}).First(&author, 1))
			rows(tx.Model(&author).Update("balance", gorm.Expr("balance + ?", 5)))
			failure = errorOf(nil, tx.Transaction(func(tx *gorm.DB) error {
				rows(tx.Delete(&Tag{}, 1))
				return tx.Create(&Author{Name: "ann"}).Error
			}))
			return nil
		}))
		return failure
	})
}

func gormRelations(db *gorm.DB) {
	author := Author{Name: "dan", Books: []Book{
		{Title: "one", Price: "1.25", Tags: []Tag{{ID: 1, Name: "old"}, {Name: "new"}}},
		{Title: "two", Price: "2.50"}}}
	step("create with children", func() any { return []any{rows(db.Create(&author)), author} })
	step("save with children", func() any {
		author.Balance = 3
		author.Books[0].Title = "renamed"
		author.Books = append(author.Books, Book{Title: "three", Price: "3"})
		return []any{rows(db.Session(&gorm.Session{FullSaveAssociations: true}).Save(&author)), author}
	})
	step("replace association", func() any {
		check(db.Model(&Book{ID: 1}).Association("Tags").Replace(&Tag{ID: 2, Name: "rare"}))
		return db.Model(&Book{ID: 1}).Association("Tags").Count()
	})
	step("delete with children", func() any { return rows(db.Select("Books").Delete(&Author{ID: 2})) })
	step("preload", func() any {
		var all []Author
		byID := func(db *gorm.DB) *gorm.DB { return db.Order("id") }
		return []any{rows(db.Preload("Books", byID).Preload("Books.Tags", byID).Order("id").Find(&all)), all}
	})
}
