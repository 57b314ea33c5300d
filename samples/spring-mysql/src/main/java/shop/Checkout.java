package shop;

import java.util.Map;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import treaty.Delivery;
import treaty.RefusedException;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;

@Service
class Checkout {
    record Item(int price, int stock) { }

    @Autowired Treaty treaty;
    @Autowired JdbcClient db;
    @Autowired CouponClient coupons;
    @Value("${wallet.url}") String wallet;

    @GlobalTransaction(attempts = 10)
    @Transactional
    public void buy(String id, String buyer, String name) {
        db.sql("INSERT INTO orders (id, buyer, item) VALUES (?, ?, ?)").params(id, buyer, name).update();
        Item item = db.sql("SELECT price, stock FROM item WHERE name = ? FOR UPDATE").param(name).query(Item.class).single();
        if (item.stock() == 0) {
            throw new RefusedException("SoldOut", "the item is sold out");
        }
        int total = Math.max(0, item.price() - coupons.redeem(buyer));
        db.sql("UPDATE item SET stock = stock - 1 WHERE name = ?").param(name).update();
        db.sql("UPDATE orders SET total = ? WHERE id = ?").params(total, id).update();

        var payment = Map.of("buyer", buyer, "total", total);
        treaty.tcc(wallet + "/payment").data(payment).call();
        treaty.send(Delivery.to(wallet + "/points", payment));
    }
}
