package openinview;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.CascadeType;
import jakarta.persistence.CollectionTable;
import jakarta.persistence.Column;
import jakarta.persistence.Convert;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OneToOne;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.math.BigDecimal;
import java.sql.Types;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import org.hibernate.annotations.CollectionId;
import org.hibernate.annotations.CollectionIdJdbcTypeCode;
import org.hibernate.annotations.ColumnTransformer;
import org.hibernate.annotations.DynamicUpdate;

/** The usual kinds of JPA mappings, and two that a retry refuses. A customer and its region, card and stock share an id. */
final class Model {
    private Model() { }

    @Entity(name = "Customer")
    @Table(name = "view_customer")
    static class Customer {
        @Id
        String id;
        int points;
        String name = "old";
        @Embedded
        Wallet wallet = new Wallet();
        @Embedded
        Address address = new Address("Oslo");
        @Convert(converter = Words.class)
        List<String> words = new ArrayList<>(List.of("a"));
        @ManyToOne(fetch = FetchType.LAZY, cascade = CascadeType.PERSIST)
        Region region;
        @OneToOne(mappedBy = "customer", cascade = CascadeType.ALL)
        Card card;
        @OneToMany(mappedBy = "customer", cascade = CascadeType.ALL, orphanRemoval = true)
        List<Purchase> purchases = new ArrayList<>();
        @OneToMany(cascade = CascadeType.ALL, fetch = FetchType.EAGER)
        @JoinColumn(name = "customer_id", nullable = false)
        Set<Note> notes = new HashSet<>();
        @ElementCollection
        @CollectionTable(name = "view_tag")
        @Column(nullable = false)
        Set<String> tags = new HashSet<>(Set.of("a"));

        void buy() {
            var purchase = new Purchase();
            purchase.customer = this;
            purchases.add(purchase);
        }
    }

    @Embeddable
    static class Wallet {
        int cents;
    }

    @Embeddable
    record Address(String city) { }

    public static class Words implements AttributeConverter<List<String>, String> {
        @Override
        public String convertToDatabaseColumn(List<String> words) {
            return String.join("+", words);
        }

        @Override
        public List<String> convertToEntityAttribute(String text) {
            return new ArrayList<>(List.of(text.split("\\+")));
        }
    }

    /** A value without equals(), and its converter. */
    public static class Design implements AttributeConverter<Design, String> {
        private String colour;

        @Override
        public String convertToDatabaseColumn(Design design) {
            return design == null ? null : design.colour;
        }

        @Override
        public Design convertToEntityAttribute(String text) {
            var design = new Design();
            design.colour = text;
            return text == null ? null : design;
        }
    }

    @Entity(name = "Region")
    @Table(name = "view_region")
    @DynamicUpdate
    public static class Region {
        @Id
        String id;
        int sales;
        String name;
        @OneToMany(mappedBy = "region")
        List<Customer> customers;

        public int add(int count) {
            sales += count;
            return sales;
        }
    }

    @Entity(name = "Card")
    @Table(name = "view_card")
    static class Card {
        @Id
        String id;
        int stamps;
        @Convert(converter = Design.class)
        Design design;
        @OneToOne
        Customer customer;
    }

    @Entity(name = "Purchase")
    @Table(name = "view_purchase")
    static class Purchase {
        @Id
        @GeneratedValue
        UUID id;
        @ManyToOne
        Customer customer;
    }

    @Entity(name = "Note")
    @Table(name = "view_note")
    static class Note {
        @Id
        @GeneratedValue
        UUID id;
    }

    @Entity(name = "Invoice")
    @Table(name = "view_invoice")
    static class Invoice {
        @Id
        String id;
        int paid;
        @ColumnTransformer(write = "upper(?)")
        String currency = "eur";
        @Embedded
        Charges charges = new Charges();
    }

    @Embeddable
    static class Charges {
        int tax;
        @ElementCollection
        @CollectionTable(name = "view_charge", joinColumns = @JoinColumn(name = "customer_id"))
        @Column(nullable = false)
        Set<String> items = new HashSet<>();
    }

    @Entity(name = "Route")
    @Table(name = "view_route")
    static class Route {
        @Id
        @GeneratedValue
        UUID id;
        @ElementCollection
        @CollectionTable(name = "view_stop")
        @OrderColumn
        String[] stops = {"Oslo"};
    }

    @Entity(name = "Parcel")
    @Table(name = "view_parcel")
    static class Parcel {
        @Id
        @GeneratedValue
        UUID id;
        @ElementCollection
        @CollectionTable(name = "view_label")
        @CollectionId(column = @Column(name = "id"), generator = "increment")
        @CollectionIdJdbcTypeCode(Types.BIGINT)
        List<String> labels = new ArrayList<>(List.of("fragile"));
    }

    @Entity(name = "Stock")
    @Table(name = "view_stock")
    static class Stock {
        @Id
        String id;
        int sold;
        BigDecimal price;
        Instant counted;
        @Embedded
        Address neverSet;
        @ElementCollection
        @CollectionTable(name = "view_shelf")
        Map<String, Integer> shelves = new HashMap<>(Map.of("a", 1));
        @Version
        int version;
    }
}
